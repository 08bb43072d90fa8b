"""Deploys generated queries as jobs, and compares each job's table with the result of its query.

jobs.py WORKER BROKER URL COUNT FIRST_SEED
"""

import math
import re
import subprocess
import sys
import time
from collections import Counter
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from tempfile import TemporaryDirectory

import generator
import psycopg

JOB_QUERIES_MAX = 40
TIME_LIMIT_SECONDS = 110
# What people write first. None of these may be refused.
USUAL = """
SELECT s, sum(i), sum(b), avg(i), avg(n), count(*), count(DISTINCT h), min(ts), max(n) FROM t GROUP BY s
SELECT sum(b) / count(*), sum(i) / count(*), round(avg(n), 2), 100.0 * sum(i) / sum(id) FROM t
SELECT sum(2147483647 - id), sum(n * i), coalesce(sum(b), 0) + 1 FROM t WHERE s <> 'x' OR s IS NULL
SELECT date_trunc('month', ts) AS m, extract(hour FROM ts) / 4 AS q, extract(dow FROM d), count(*) FROM t GROUP BY m, 2, 3
SELECT "id", n::int, (id * 1.5)::numeric(5, 1), concat(s, id), upper(s), greatest(i, h) FROM "t" WHERE s ILIKE '%TEA' OR id > '4'
SELECT id, i FROM t ORDER BY i DESC, id LIMIT 3
SELECT count(*) FILTER (WHERE v > 1), count(*) FILTER (WHERE v = v), max(nullif(v, 'NaN')), sum(least(v, 1)) FROM (SELECT coalesce(f, 'NaN'::float8) v FROM t) u
SELECT count(*) FROM t GROUP BY p HAVING sum(id) > 3 ORDER BY 1
SELECT a.id, u.s FROM t a LEFT JOIN t u ON a.i = u.id WHERE a.ts > '2000-01-01'
SELECT id, sum(i) OVER (PARTITION BY p ORDER BY ts, id), rank() OVER (ORDER BY i) FROM t
SELECT id, CASE WHEN n > 1 THEN 'high' ELSE 'low' END AS level, ts + INTERVAL '1 day' FROM t WHERE ts >= '2024-01-01'
""".strip().splitlines()

Rows = list[tuple[object, ...]]


def comparable(value: object) -> object:
    if isinstance(value, list):
        return tuple(map(comparable, value))
    if isinstance(value, datetime):
        return value.replace(tzinfo=None)
    return Decimal(value) if isinstance(value, int) and not isinstance(value, bool) else value


def is_same(asked: object, stored: object) -> bool:
    """A job rounds quotients after 19 or 20 places. The PostgreSQL listener can return more digits."""
    if isinstance(asked, tuple) and isinstance(stored, tuple):
        return len(asked) == len(stored) and all(map(is_same, asked, stored))
    if isinstance(stored, float) and isinstance(asked, (float, Decimal)):
        return math.isclose(asked, stored, rel_tol=1e-12, abs_tol=1e-18)
    if isinstance(stored, Decimal) and isinstance(asked, Decimal) and int(stored.as_tuple().exponent) <= -19:
        return math.isclose(asked, stored, rel_tol=1e-15, abs_tol=1e-18)
    return asked == stored


def are_same(asked: Rows, stored: Rows) -> bool:
    left = list(stored)
    for row in asked:
        found = next((at for at, other in enumerate(left) if is_same(row, other)), None)
        if found is None:
            return False
        del left[found]
    return not left


class Campaign:
    def __init__(self, worker: str, broker: str, connection: psycopg.Connection, directory: Path) -> None:
        self.command = [worker, "-b", broker]
        self.connection, self.directory, self.jobs = connection, directory, 0
        self.counts: Counter[str] = Counter()
        self.causes: Counter[str] = Counter()

    def ask(self, sql: str) -> Rows | None:
        try:
            return [tuple(map(comparable, row)) for row in self.connection.execute(sql.encode())]
        except psycopg.Error:
            return None

    def script(self, queries: list[str]) -> Path:
        self.jobs += 1
        path = self.directory / f"j{self.jobs}.sql"
        numbered = enumerate([*queries, "SELECT count(*) FROM t"])
        path.write_text("".join(f"CREATE TABLE {path.stem}_{at} AS {sql}\n;\n" for at, sql in numbered))
        return path

    def refusals(self, queries: list[str]) -> dict[str, str]:
        errors = subprocess.run([*self.command, "check", self.script(queries)], capture_output=True, text=True).stderr
        return {queries[(int(line) - 1) // 2]: cause for line, cause in re.findall(r"\.sql:(\d+):\d+: (.*)", errors)}

    def run(self, queries: list[str]) -> list[Rows | None] | str:
        """The tables of one job for all of them, or the error that has stopped it."""
        path = self.script(queries)
        job = subprocess.Popen([*self.command, "run", path], cwd=self.directory, stderr=subprocess.PIPE, text=True)
        deadline = time.monotonic() + TIME_LIMIT_SECONDS
        try:
            while job.poll() is None and self.ask(f"SELECT * FROM {path.stem}_{len(queries)}") != [(8,)]:
                assert time.monotonic() < deadline, "the job has not read its input"
                time.sleep(0.2)
        finally:
            job.terminate()
            errors = job.communicate()[1]
        if job.returncode != 0:
            return errors.splitlines()[-1]
        return [self.ask(f"SELECT * FROM {path.stem}_{at}") for at in range(len(queries))]

    def compare(self, expected: dict[str, Rows], queries: list[str]) -> None:
        tables = self.run(queries)
        if isinstance(tables, str) and len(queries) > 1:
            self.compare(expected, queries[: len(queries) // 2])
            self.compare(expected, queries[len(queries) // 2 :])
        elif isinstance(tables, str):
            self.counts["stopped"] += 1
            print(f"stopped: {queries[0]}\n  {tables}")
        else:
            for sql, stored in zip(queries, tables, strict=True):
                is_equal = stored is not None and are_same(expected[sql], stored)
                self.counts["same" if is_equal else "different"] += 1
                if not is_equal:
                    print(f"different: {sql}\n  query: {expected[sql]}\n  job:   {stored}", flush=True)


def main(worker: str, broker: str, url: str, count: str, first_seed: str) -> None:
    seeds = range(int(first_seed), int(first_seed) + int(count))
    generated = [sql for seed in seeds if not (sql := generator.query(seed).sql()).startswith("SET")]
    with psycopg.connect(url, autocommit=True) as connection, TemporaryDirectory() as directory:
        campaign = Campaign(worker, broker, connection, Path(directory))
        queries = list(dict.fromkeys(USUAL + generated))
        refused = campaign.refusals(queries)
        assert not any(sql in refused for sql in USUAL), [(sql, refused.get(sql)) for sql in USUAL]
        campaign.counts["refused"] = len(refused)
        campaign.causes.update(re.sub(r"\d+|`.*`", "…", cause)[:90] for cause in refused.values())

        answers = {sql: campaign.ask(sql) for sql in queries if sql not in refused}
        expected = {sql: rows for sql, rows in answers.items() if rows is not None}
        assert all(sql in expected for sql in USUAL), [sql for sql in USUAL if sql not in expected]
        for start in range(0, len(expected), JOB_QUERIES_MAX):
            campaign.compare(expected, list(expected)[start : start + JOB_QUERIES_MAX])

    for cause, times in campaign.causes.most_common(20):
        print(f"refused {times} times: {cause}")
    print(dict(campaign.counts))
    assert campaign.counts["different"] == 0 and campaign.counts["same"] >= len(USUAL)


if __name__ == "__main__":
    main(*sys.argv[1:])
