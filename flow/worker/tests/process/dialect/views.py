"""Runs statements as queries and as views of tables that are captured from a real PostgreSQL, and compares the three.

views.py WORKER BROKER URL FOLDER [measure]

Each file FOLDER/NAME.sql has the sections `-- setup`, `-- queries` and any number of `-- changes`. A query ends with a semicolon at
the end of a line. Each must run both ways and agree, except that one with the comment `-- refused: TEXT` must be refused as a view
with that text. With `measure`, refusals are only counted.
"""

import math
import re
import subprocess
import sys
import time
from collections import Counter
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from tempfile import TemporaryDirectory

import psycopg
from campaign import DOUBLE, NUMERIC, REAL, Answer, Row, ask, real_postgres

JOB_VIEWS_MAX = 25
PATIENCE_SECONDS = 300


def agree(expected: Answer, actual: Answer) -> bool:
    """A view's column has one scale of at most 20 places, and its sums of doubles are exact."""
    if isinstance(expected, str) or isinstance(actual, str):
        return False
    types = expected[0]

    def key(row: Row) -> list[str]:
        numbers = (REAL, DOUBLE, NUMERIC)
        return [f"{float(cell) + 0:.9g}" if cell and kind in numbers else repr(cell) for kind, cell in zip(types, row)]

    def is_near(kind: int, a: str | None, b: str | None) -> bool:
        if a is None or b is None or a == b or kind not in (REAL, DOUBLE, NUMERIC):
            return a == b
        if kind == NUMERIC:
            return abs(Decimal(a) - Decimal(b)) <= max(abs(Decimal(a)) * Decimal("1e-15"), Decimal("1e-16"))
        return math.isclose(float(a), float(b), rel_tol=1e-6 if kind == REAL else 1e-11, abs_tol=1e-12)

    pairs = zip(sorted(expected[1], key=key), sorted(actual[1], key=key))
    has_shape = len(types) == len(actual[0]) and len(expected[1]) == len(actual[1])
    return has_shape and all(all(map(is_near, types, a, b)) for a, b in pairs)


@dataclass
class Suite:
    """The statements of one file, in a schema of its name."""

    name: str
    command: list[str]
    directory: Path
    real: psycopg.Connection
    ours: psycopg.Connection
    tables: list[str]
    outcomes: dict[str, str]

    def flow(self, verb: str, file: str, text: str) -> str:
        (self.directory / file).write_text(text)
        done = subprocess.run([*self.command, verb, file], cwd=self.directory, capture_output=True, text=True)
        assert done.returncode == 0 or verb == "check", done.stderr
        return done.stderr

    def note(self, sql: str, outcome: str, details: object) -> None:
        self.outcomes[sql] = outcome
        print(f"{outcome}: {sql}\n  {str(details):.1200}", flush=True)

    def captured(self, sql: str) -> str:
        """Returns the statement on one line, with the captured tables under their own names."""
        sql = re.sub(r"(?m)(^|\s)-- .*", "", sql).replace("\n", " ").strip()
        used = [it for it in self.tables if re.search(rf"(?i)\b{it}\b", sql) and not re.search(rf"(?i)\b{it} AS \(", sql)]
        names = ", ".join(f'{it} AS (SELECT * FROM typed."{self.name}.{self.name}.{it}")' for it in used)
        start = re.match(r"(?i)with\s+(recursive\s)?", sql)
        return sql if not used else f"{start[0]}{names}, {sql[start.end():]}" if start else f"WITH {names} {sql}"

    def wait(self, readings: dict[str, str], outcome: str) -> None:
        """Waits until each reading has the rows that PostgreSQL has for its statement."""
        deadline = time.monotonic() + PATIENCE_SECONDS
        for sql, reading in readings.items():
            expected = ask(self.real, sql)
            while not isinstance(expected, str) and not agree(expected, actual := ask(self.ours, reading)):
                if time.monotonic() > deadline:
                    self.note(sql, outcome, f"{str(expected):.600}\n  {actual}")
                    break
                time.sleep(0.3)

    def capture(self, setup: str) -> None:
        self.real.execute(f"CREATE SCHEMA {self.name}; SET search_path = {self.name}; {setup}".encode())
        self.tables += [it for (it,) in self.real.execute("SELECT tablename FROM pg_tables WHERE schemaname = current_schema")]
        url, tables = f"postgresql://postgres@127.0.0.1:{self.real.info.port}/d", [f"{self.name}.{it}" for it in self.tables]
        meta = f"meta: {{name: {self.name}, type: postgres-source, topic: {self.name}}}"
        self.flow("deploy", "source.yaml", f"{meta}\npostgres: {{url: '{url}', tables: {tables}, topic-per-table: true}}")
        counts = [f"SELECT count(*) FROM {it}" for it in self.tables]
        self.wait({it: self.captured(it) for it in counts}, "different")

    def runs_as_query(self, sql: str) -> bool:
        expected, actual = ask(self.real, sql), ask(self.ours, self.captured(sql))
        self.outcomes[sql] = "same"
        if isinstance(expected, str):
            self.note(sql, "refused by PostgreSQL", expected)
        elif isinstance(actual, str):
            self.note(sql, "refused as a query", actual)
        elif not agree(expected, actual):
            self.note(sql, "different", f"{str(expected):.600}\n  query: {actual}")
        return not isinstance(expected, str) and not isinstance(actual, str)

    def deploy(self, job: str, queries: list[str]) -> dict[str, str]:
        """Returns the statement that reads each query's view."""
        views = {sql: f"{job}_{at}" for at, sql in enumerate(queries)}

        def script() -> str:
            return "".join(f"CREATE TABLE {view} AS {self.captured(sql)};\n" for sql, view in views.items())

        for line, cause in dict(re.findall(r"(?m)^error: \S+\.sql:(\d+):\d+: (.*)", self.flow("check", f"{job}.sql", script()))).items():
            sql = queries[int(line) - 1]
            del views[sql]
            is_stated = "-- refused: " in sql and sql.split("-- refused: ")[1].splitlines()[0] in cause
            self.note(sql, "refused as stated" if is_stated else "refused as a view", cause)
        assert not any("-- refused: " in it for it in views), views
        if views:
            self.flow("deploy", f"{job}.sql", script())
        return {sql: f"SELECT * FROM {view}" for sql, view in views.items()}

    def run(self, text: str) -> None:
        _, setup, listed, *changes = re.split(r"(?m)^-- (?:setup|queries|changes)$", text)
        self.capture(setup)
        queries = [sql for it in listed.split(";\n") if (sql := it.strip()) and self.runs_as_query(sql)]
        readings: dict[str, str] = {}
        for at in range(0, len(queries), JOB_VIEWS_MAX):
            readings |= self.deploy(f"{self.name}{at}", queries[at : at + JOB_VIEWS_MAX])
        for change in ["", *changes]:
            self.real.execute(change.encode())
            self.wait({sql: it for sql, it in readings.items() if self.outcomes[sql] == "same"}, "different")


def main(worker: str, broker: str, url: str, folder: str, mode: str = "") -> None:
    counts: Counter[str] = Counter()
    with real_postgres() as real, psycopg.connect(url, autocommit=True) as ours, TemporaryDirectory() as directory:
        for path in sorted(Path(folder).glob("*.sql")):
            suite = Suite(path.stem, [worker, "-b", broker], Path(directory), real, ours, [], {})
            suite.run(path.read_text())
            print(path.name, dict(Counter(suite.outcomes.values())), flush=True)
            counts.update(suite.outcomes.values())
    views = counts["same"] + counts["different"]
    print(dict(counts), f"{views / (views + counts['refused as a view']):.1%} of the queries run as views")
    assert not counts["different"] and (mode == "measure" or set(counts) <= {"same", "refused as stated"})


if __name__ == "__main__":
    main(*sys.argv[1:])
