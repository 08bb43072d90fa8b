// The parts that pages are made of.

import type { ComponentChildren, VNode } from "preact";
import { useEffect } from "preact/hooks";
import type { Resource } from "../resource";

interface Children {
  children?: ComponentChildren;
}

/** The page's title, below a link to its section. The children are its actions. */
export function Header({
  title,
  section,
  badge,
  children,
}: { title: string; section?: string; badge?: ComponentChildren } & Children): VNode {
  useEffect(() => {
    document.title = `${title} · Thalweg`;
  }, [title]);
  return (
    <header>
      <div>
        {section && <a href={`#/${section.toLowerCase()}`}>{section}</a>}
        <div class="links">
          <h1>{title}</h1>
          {badge}
        </div>
      </div>
      <div class="actions">{children}</div>
    </header>
  );
}

export function Stats({ values }: { values: Record<string, ComponentChildren> }): VNode {
  return (
    <dl class="stats">
      {Object.entries(values).map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

/** Links to `base`, followed by each title in lower case. */
export function Tabs({
  label,
  base,
  titles,
  current,
}: {
  label: string;
  base: string;
  titles: string[];
  current: string;
}): VNode {
  return (
    <nav class="tabs" aria-label={label}>
      {titles.map((title) => (
        <a
          key={title}
          href={`${base}/${title.toLowerCase()}`}
          aria-current={title.toLowerCase() === current ? "page" : undefined}
        >
          {title}
        </a>
      ))}
    </nav>
  );
}

/** A figure that needs attention unless `tone` is absent, with a link to its causes. */
export function Alarm({ tone, href, children }: { tone?: "warn" | "bad"; href: string } & Children): VNode {
  return tone ? (
    <a class={`alarm ${tone}`} href={href}>
      {children}
    </a>
  ) : (
    <span>{children}</span>
  );
}

export function Badge({ tone, children }: { tone?: "good" | "warn" | "bad" } & Children): VNode {
  return <span class={`badge ${tone ?? ""}`}>{children}</span>;
}

/** A bar for a share from 0 to 1. The children say the same as text. */
export function Meter(props: { label: string; share: number; tone?: "warn" | "bad" } & Children): VNode {
  return (
    <span class={`meter ${props.tone ?? ""}`}>
      <progress class="wide" value={props.share} aria-label={props.label} /> {props.children}
    </span>
  );
}

export function Empty({ title, children }: { title: string } & Children): VNode {
  return (
    <div class="empty">
      <strong>{title}</strong>
      <p>{children}</p>
    </div>
  );
}

export function Alert({ error }: { error?: Error }): VNode | null {
  return error ? (
    <p class="alert" role="alert">
      {error.message}
    </p>
  ) : null;
}

/** Shows the last data that was loaded, below the error if the latest request failed. */
export function Loaded<T>({
  from,
  children,
}: {
  from: Omit<Resource<T>, "reload">;
  children: (data: T) => ComponentChildren;
}): VNode {
  return (
    <>
      <Alert error={from.error} />
      {from.data === undefined ? !from.error && <p class="muted">Loading…</p> : children(from.data)}
    </>
  );
}
