// Users and ACLs.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { type HttpError, path, request, withQuery } from "../api";
import { Action, Choice, Confirmation, Delete, Field, type Values } from "../components/action";
import { Badge, Empty, Header } from "../components/page";
import { type Column, List, useListing } from "../components/table";
import { setParameters, useRoute } from "../route";

interface User {
  name: string;
  mechanisms: string[];
  /** Whether the broker's properties have a password for it too. */
  in_file: boolean;
}

type Acl = Record<
  "principal" | "resource_type" | "resource_name" | "pattern_type" | "operation" | "permission" | "host",
  string
>;

const RESOURCE_TYPES = ["TOPIC", "GROUP", "CLUSTER", "TRANSACTIONAL_ID"];
const OPERATIONS = "READ WRITE CREATE DELETE ALTER DESCRIBE DESCRIBE_CONFIGS ALTER_CONFIGS IDEMPOTENT_WRITE ALL".split(
  " ",
);

const STAYS_VALID =
  "This user also has a password in the broker's properties file, which stays valid until you remove it there and restart the brokers.";

async function setPassword({ name, in_file }: User, password?: string): Promise<string> {
  await request("PUT", path`users/${name}`, { password });
  return `Set the SCRAM password of ${name}.${in_file ? " The password in the properties file stays valid." : ""}`;
}

/** Asks first if the name is taken. */
async function createUser({ name = "", password }: Values): Promise<unknown> {
  const user = await request<User>("GET", path`users/${name}`);
  const exists = user.mechanisms.length > 0;
  if (!exists && !user.in_file) return setPassword(user, password);
  return new Confirmation({
    details: (
      <p class="warn">
        {exists && `The user ${name} exists, and this replaces its SCRAM password. `}
        {user.in_file && STAYS_VALID}
      </p>
    ),
    verb: exists ? "Replace the password" : "Add a second password",
    run: () => setPassword(user, password),
  });
}

export function Users(): VNode {
  const users = useListing<User>("users");
  const password = <Field label="Password" name="password" type="password" autocomplete="new-password" required />;
  const actions = (user: User): VNode => (
    <>
      <Action
        label="Change password"
        title={`Change the password of ${user.name}`}
        verb="Save"
        run={(form) => setPassword(user, form.password)}
      >
        {password}
        {user.in_file && <p class="warn">{STAYS_VALID}</p>}
      </Action>
      <Delete
        what={`${user.in_file ? "the SCRAM password of" : "user"} ${user.name}`}
        route={path`users/${user.name}`}
        done={users.reload}
      >
        {user.in_file ? STAYS_VALID : "The user can no longer sign in."} The user's ACLs stay, and so do the views that
        they allow.
      </Delete>
    </>
  );
  const columns: Column<User>[] = [
    ["User", (of) => of.name, "", "name"],
    [
      "Mechanisms",
      (of) => [...of.mechanisms, ...(of.in_file ? ["PLAIN, in the properties file"] : [])].join(", "),
      "wide",
    ],
    ["Access", (of) => <a href={withQuery("#/acls", { principal: `User:${of.name}` })}>ACLs</a>],
    ["Actions", actions, "buttons"],
  ];
  return (
    <>
      <Header title="Users">
        <Action label="Create user" primary title="Create a user" verb="Create" run={createUser} done={users.reload}>
          <Field label="Name" name="name" autocomplete="off" required />
          {password}
        </Action>
      </Header>
      <List
        from={users}
        noun="users"
        columns={columns}
        id={(of) => of.name}
        hint="Choose Create user to add SCRAM credentials. Users that are only in the properties file are not listed."
      />
    </>
  );
}

function AclFields({ topic }: { topic?: string }): VNode {
  const [type, setType] = useState("TOPIC");
  return (
    <>
      <Field label="Principal" name="principal" placeholder="User:alice" pattern=".+:.+" required />
      <div class="row">
        <Choice label="Permission" name="permission" options={["ALLOW", "DENY"]} />
        <Choice label="Operation" name="operation" options={OPERATIONS} />
      </div>
      <Choice label="Resource type" name="resource_type" options={RESOURCE_TYPES} changed={setType} />
      {type !== "CLUSTER" && (
        <div class="row">
          <Field label="Resource name" name="resource_name" placeholder="* for all" defaultValue={topic} required />
          <Choice label="Pattern" name="pattern_type" options={["LITERAL", "PREFIXED"]} />
        </div>
      )}
      <Field label="Host" name="host" defaultValue="*" required />
    </>
  );
}

/** All ACLs below the page's header, or those that apply to a topic. */
export function AclList({ topic }: { topic?: string }): VNode {
  const principal = useRoute().query.get("principal");
  const acls = useListing<Acl>("acls", { topic, principal });
  const remove = (of: Acl): VNode => (
    <Delete what="this ACL" route={withQuery("acls", of)} done={acls.reload}>
      {of.permission} {of.operation} on {of.resource_type} {of.resource_name}
      {of.pattern_type === "PREFIXED" && "…"} for {of.principal}.{" "}
      {of.permission === "DENY"
        ? "Without it, the principal may do what other ACLs allow."
        : "The principal loses this right, unless another ACL gives it."}
      {of.permission === "ALLOW" &&
        of.resource_type === "TOPIC" &&
        ["READ", "ALL"].includes(of.operation) &&
        " The views that it has set on such a topic then stop for all their readers."}
    </Delete>
  );
  const columns: Column<Acl>[] = [
    ["Principal", (of) => of.principal, "", "principal"],
    [
      "Permission",
      (of) => <Badge tone={of.permission === "ALLOW" ? "good" : "bad"}>{of.permission}</Badge>,
      "",
      "permission",
    ],
    ["Operation", (of) => of.operation, "", "operation"],
    ["Resource type", (of) => of.resource_type, "", "resource_type"],
    ["Resource name", (of) => of.resource_name, "mono", "resource_name"],
    ["Pattern", (of) => of.pattern_type, "", "pattern_type"],
    ["Host", (of) => of.host, "mono", "host"],
    ["Actions", remove, "buttons"],
  ];
  const create = (form: Values): Promise<void> => request("POST", "acls", { resource_name: "kafka-cluster", ...form });
  const status = (acls.error as HttpError | undefined)?.status;
  // The broker refuses a valid request for the list in this way only if it has no authorizer.
  const isOff = status === 422;
  const creation = !isOff && (
    <Action
      label="Create ACL"
      primary={!topic}
      title="Create an ACL"
      verb="Create"
      run={create}
      outcome="Created the ACL."
      done={acls.reload}
    >
      <AclFields topic={topic} />
    </Action>
  );
  return (
    <>
      {!topic && <Header title="ACLs">{creation}</Header>}
      {isOff ? (
        <Empty title="ACLs are turned off">
          Every client may do everything. To use ACLs, start the brokers with{" "}
          <code>authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer</code> and{" "}
          <code>super.users</code>.
        </Empty>
      ) : (
        <List
          from={acls}
          noun="ACLs"
          columns={columns}
          id={(of) => JSON.stringify(of)}
          none={topic || principal ? `No ACL applies to ${principal ?? "this topic"}` : undefined}
          hint="Choose Create ACL to give a user access to topics and groups."
        >
          {topic && creation}
          {principal && (
            <label>
              <input type="checkbox" checked onChange={() => setParameters({ principal: null, offset: null })} /> Only
              for {principal}
            </label>
          )}
        </List>
      )}
      {status === 403 && <p class="muted">The list needs DESCRIBE on the cluster.</p>}
    </>
  );
}

export function Acls(): VNode {
  return <AclList />;
}
