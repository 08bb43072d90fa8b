// The frame of the console: sign-in, navigation and the choice of the page.

import { render, type VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { type HttpError, request, UNAUTHENTICATED } from "./api";
import { Field, Form, ONCE } from "./components/action";
import { LastOutcome } from "./components/outcome";
import { Alert, Empty } from "./components/page";
import { deleteDownloads } from "./download";
import { Acls, Users } from "./pages/access";
import { BalancePage } from "./pages/balance";
import { BrokerPage } from "./pages/broker";
import { Overview } from "./pages/cluster";
import { GroupPage, Groups } from "./pages/groups";
import { JobPage, Jobs } from "./pages/jobs";
import { Schemas, SubjectPage } from "./pages/schemas";
import { SmartModules, Views } from "./pages/smartmodules";
import { SqlPage } from "./pages/sql";
import { TopicPage } from "./pages/topic";
import { Topics } from "./pages/topics";
import { loadPools } from "./pool";
import { useRoute } from "./route";
import "./style.css";

interface Session {
  principal: string;
  signed_in: boolean;
}

interface Section {
  title: string;
  /** An SVG path in a square of 24. */
  icon: string;
  List: () => VNode;
  Item?: (props: { name: string }) => VNode;
}

const SECTIONS: Section[] = [
  { title: "Cluster", icon: "M3 12h4l3-8 4 16 3-8h4", List: Overview, Item: BrokerPage },
  { title: "Balance", icon: "M12 4v16M8 20h8M5 7h14M5 7l-3 7h6zM19 7l-3 7h6z", List: BalancePage },
  { title: "Topics", icon: "M4 6h16M4 12h16M4 18h10", List: Topics, Item: TopicPage },
  { title: "Groups", icon: "M4 4h6v6H4zM14 4h6v6h-6zM4 14h6v6H4zM14 14h6v6h-6z", List: Groups, Item: GroupPage },
  {
    title: "Schemas",
    icon: "M9 4C4 4 9 12 4 12c5 0 0 8 5 8M15 4c5 0 0 8 5 8-5 0 0 8-5 8",
    List: Schemas,
    Item: SubjectPage,
  },
  { title: "Jobs", icon: "M3 4h6v5H3zM3 15h6v5H3zM16 9.5h5v5h-5zM9 6.5l7 5M9 17.5l7-5", List: Jobs, Item: JobPage },
  { title: "SQL", icon: "M4 5h16v14H4zM8 10l3 2-3 2M13 15h3", List: SqlPage },
  { title: "Views", icon: "M4 5h16l-6 8v6l-4-2v-4z", List: Views },
  { title: "SmartModules", icon: "M12 3l8 4.5v9L12 21l-8-4.5v-9zM4 7.5l8 4.5 8-4.5M12 12v9", List: SmartModules },
  { title: "Users", icon: "M12 4a4 4 0 100 8 4 4 0 000-8M5 20c0-6 14-6 14 0", List: Users },
  { title: "ACLs", icon: "M12 3l7 3v6c0 4-3 7-7 9-4-2-7-5-7-9V6z", List: Acls },
];

function Brand(): VNode {
  return (
    <a class="brand" href="#/">
      <img src="icon.svg" alt="" /> Thalweg
    </a>
  );
}

function Theme(): VNode {
  const [theme, setTheme] = useState(localStorage.getItem("theme") ?? "system");
  useEffect(() => {
    document.documentElement.style.colorScheme = theme === "system" ? "" : theme;
    localStorage.setItem("theme", theme);
  }, [theme]);
  return (
    <select aria-label="Theme" value={theme} onChange={(event) => setTheme(event.currentTarget.value)}>
      <option value="system">System theme</option>
      <option value="light">Light</option>
      <option value="dark">Dark</option>
    </select>
  );
}

/** The broker's `refusal` of a request without credentials has a second part if it needs no users. */
function SignIn({ refusal }: { refusal?: Error }): VNode {
  const advice = refusal?.message.split("; to allow requests without them, ")[1];
  return (
    <main class="card sign-in">
      <Brand />
      <Form
        title="Sign in"
        verb="Sign in"
        run={(values) => request("POST", "session", values)}
        done={() => location.reload()}
      >
        <Field label="User name" name="username" autocomplete="username" required />
        <Field label="Password" name="password" type="password" autocomplete="current-password" required />
        <p class="muted">
          Use a SCRAM or PLAIN user of this cluster. <code>thalweg user set NAME</code> creates one.
        </p>
        {advice && <p class="muted">To use the console without signing in, {advice}.</p>}
      </Form>
    </main>
  );
}

async function signOut(): Promise<void> {
  await deleteDownloads("all");
  await request("DELETE", "session").finally(() => location.reload());
}

function Frame({ session }: { session: Session }): VNode {
  const [first = "cluster", name] = useRoute().segments;
  const section = SECTIONS.find(({ title }) => title.toLowerCase() === first);
  useEffect(() => {
    // On a narrow screen the sections are in a row that scrolls.
    document.querySelector(".frame > nav [aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
  }, [section]);
  return (
    <div class="frame">
      <nav aria-label="Sections">
        <Brand />
        {SECTIONS.map(({ title, icon }) => (
          <a key={title} href={`#/${title.toLowerCase()}`} aria-current={title === section?.title ? "page" : undefined}>
            <svg viewBox="0 0 24 24" aria-hidden="true">
              <path d={icon} />
            </svg>
            {title}
          </a>
        ))}
        <footer>
          <span class="muted">{session.principal}</span>
          {session.signed_in && (
            <button type="button" onClick={signOut} {...ONCE}>
              Sign out
            </button>
          )}
          <Theme />
        </footer>
      </nav>
      <main>
        {!section && <Empty title="No such page">Choose a section in the navigation.</Empty>}
        {section && (section.Item && name ? <section.Item key={name} name={name} /> : <section.List />)}
      </main>
      <LastOutcome />
    </div>
  );
}

function Console(): VNode {
  const [session, setSession] = useState<Session | null>();
  const [error, setError] = useState<HttpError>();
  useEffect(() => {
    addEventListener(UNAUTHENTICATED, () => setSession(null));
    request<Session>("GET", "session").then((found) => loadPools().then(() => setSession(found)), setError);
  }, []);
  if (session === null) return <SignIn refusal={error} />;
  return session ? <Frame session={session} /> : <Alert error={error} />;
}

deleteDownloads("expired");
render(<Console />, document.body);
