// The parts that pages are made of.

import { type ComponentChildren, createContext, type VNode } from "preact";
import { useContext, useEffect } from "preact/hooks";
import { inConsoleTerms } from "../advice";
import { clock } from "../format";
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

/** Whether the data around a component could not be renewed. */
export const IsOld = createContext(false);

/** A badge for a state that may have changed since it was loaded. */
export function Status({ tone, children }: { tone?: "good" | "warn" | "bad" } & Children): VNode {
  return useContext(IsOld) ? <Badge>unknown</Badge> : <Badge tone={tone}>{children}</Badge>;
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
      {inConsoleTerms(error.message)}
    </p>
  ) : null;
}

/** Shows the last data that was loaded. If the latest request failed, it is marked as old. */
export function Loaded<T>({
  from,
  children,
}: {
  from: Omit<Resource<T>, "reload">;
  children: (data: T) => ComponentChildren;
}): VNode {
  const { data, error, loadedAt } = from;
  const isInOld = useContext(IsOld);
  if (data === undefined) return error ? <Alert error={error} /> : <p class="muted">Loading…</p>;
  return (
    <IsOld.Provider value={isInOld || Boolean(error)}>
      {error && !isInOld && (
        <p class="alert outdated" role="alert">
          {inConsoleTerms(error.message)}
          {loadedAt && `\nThe figures below are old: they are from ${clock(loadedAt)}.`}
        </p>
      )}
      {children(data)}
    </IsOld.Provider>
  );
}
