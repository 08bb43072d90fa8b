"""The Python half of serving.rs: `query_clients.py FUNCTION ARGUMENT...`."""

import base64
import os
import socket
import ssl
import sys
from concurrent.futures import ThreadPoolExecutor, wait
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from http.client import IncompleteRead
from pathlib import Path
from unittest import TestCase
from urllib.error import HTTPError
from urllib.parse import quote, urlsplit
from urllib.request import Request, urlopen

import pexpect
import polars
import psycopg

equal = TestCase().assertEqual
contains = TestCase().assertIn
raises = TestCase().assertRaisesRegex

ENDLESS = "SELECT MAX(value % 7) FROM range(1000000000000000)"
SCALARS: dict[str, object] = {
    "k": "é",
    "b": True,
    "i": 7,
    "f": 0.5,
    "d": Decimal("-123456789012345678901234567890000000.05"),
    "y": b"\0\xff",
    "dt": date(1999, 12, 31),
    "t": time(1, 2, 3),
    "ts": datetime.fromisoformat("2024-02-29 10:00:00.123"),
    "tz": datetime.fromtimestamp(1, UTC),
}
ROW = (*SCALARS.values(), ['a, "b"', None], {"n": 1})


def copying(url: str) -> None:
    types = ["int4", "text", "bool", "float8", "numeric", "bytea", "date", "time"]
    types += ["timestamp", "timestamptz", "text[]"]
    row = (*(SCALARS[it] for it in ["k", "b", "f"]), Decimal("-12.05"))
    row += (*(SCALARS[it] for it in ["y", "dt", "t", "ts", "tz"]), ['a, "b"', None])
    with psycopg.connect(url, autocommit=True) as connection:
        run, copy = connection.execute, connection.cursor().copy
        run(f"CREATE TABLE t ({', '.join(f'c{n} {it}' for n, it in enumerate(types))})")
        for n, options in enumerate(["", "(FORMAT binary)"]):
            with copy(f"COPY t FROM STDIN {options}") as target:
                target.set_types(types)
                target.write_row((n, *row))
        with raises(ValueError, "left"), copy("COPY t (c0) FROM STDIN") as target:
            target.write_row([7])
            raise ValueError("left")
        with (
            raises(psycopg.errors.ProgramLimitExceeded, "64 MiB"),
            copy("COPY t (c0) FROM STDIN") as target,
        ):
            target.write(b"1\n" * (33 << 20))
        equal(run("SELECT * FROM t ORDER BY 1").fetchall(), [(0, *row), (1, *row)])

        # The extended protocol, and a message that goes on after its COPY.
        raw = connection.pgconn
        raw.nonblocking = 0
        for send, results in [
            (lambda: raw.exec_params(b"COPY t (c0) FROM STDIN", []), [b"COPY 1"]),
            (
                lambda: raw.exec_(b"COPY t (c0) FROM STDIN; SELECT * FROM t"),
                [b"COPY 1", b"SELECT 4"],
            ),
        ]:
            equal(send().status, psycopg.pq.ExecStatus.COPY_IN)
            raw.put_copy_data(b"2\n")
            raw.put_copy_end()
            equal([it.command_status for it in iter(raw.get_result, None)], results)


def postgres(url: str) -> None:
    with psycopg.connect(url) as connection:
        for mark, binary in [("%t", False), ("%b", True)]:
            run = connection.cursor(binary=binary).execute
            equal(run("SELECT * FROM things").fetchall(), [(*ROW, {"x": 2})])
            for column, value in SCALARS.items():
                sql = f"SELECT i FROM things WHERE {column} = {mark}"
                equal(run(sql, [value], prepare=True).fetchall(), [(7,)], sql)
            for column, text in [
                ("dt", "1999-12-31 +01"),
                ("t", "01:02:03-05"),
                ("ts", "2024-02-29 10:00:00.123+01"),
                ("tz", "1970-01-01 01:00:01+01"),
            ]:
                sql = f"SELECT i FROM things WHERE {column} = %s"
                equal(run(sql, [text]).fetchall(), [(7,)], sql)
            decimals = map(Decimal, ["0", "0.00001", "1E+8", "-10000.50"])
            for value in [None, "'", [1, None], timedelta(-1, 5, 60), *decimals]:
                equal(run(f"SELECT {mark}", [value]).fetchall(), [(value,)])
            sql = f"SELECT i + {mark} FROM things WHERE k = ANY({mark}) LIMIT {mark}"
            equal(run(sql, [0.5, ["é", 'a,"'], 1]).fetchall(), [(7.5,)])
            sql = "SELECT %s::char(3), %s::json, g FROM generate_series(1, %s) g WHERE g / 2.0 > %s"
            equal(run(sql, ["a", "[1]", 2, "0.5"]).fetchall(), [("a  ", [1], 2)])
            cursor = connection.cursor("named", binary=binary)
            cursor.execute(f"SELECT value FROM range(10000) WHERE value >= {mark}", [1])
            equal(cursor.fetchmany(2), [(1,), (2,)])
            equal(len(cursor.fetchall()), 9997)
            cursor.close()
            options = "(FORMAT binary)" if binary else ""
            sql = f"COPY (SELECT i, E'a\\tb', d FROM things) TO STDOUT {options}"
            with connection.cursor().copy(sql) as copy:
                copy.set_types(["int4", "text", "numeric"])
                equal(list(copy.rows()), [(7, "a\tb", SCALARS["d"])])
        equal(polars.read_database("SELECT i FROM things", connection).item(), 7)
        equal(psycopg.types.TypeInfo.fetch(connection, "hstore"), None)

        with raises(psycopg.errors.UndefinedTable, "nope"):
            connection.execute("SELECT * FROM nope")
        with raises(psycopg.errors.InFailedSqlTransaction, "ROLLBACK"):
            connection.execute("SELECT 1")
        connection.rollback()

        with ThreadPoolExecutor() as pool:
            query = pool.submit(connection.execute, ENDLESS, binary=True)
            while wait([query], 0.2).not_done:
                connection.cancel()
            with raises(psycopg.errors.QueryCanceled, "cancel"):
                query.result()
        connection.rollback()
        connection.execute("SET statement_timeout = 200")
        with raises(psycopg.errors.QueryCanceled, "timed out"):
            connection.execute(ENDLESS)
        connection.close()


def catalogs(url: str) -> None:
    """The expectations are what PostgreSQL 15 gives for such a table, except that ADBC finds no key."""
    import sqlalchemy
    from adbc_driver_postgresql import dbapi

    address = urlsplit(url)
    url = f"postgresql://ann@{address.hostname}:{address.port}/thalweg"
    columns = [*SCALARS, "a", "r", "m"]
    for engine in ("connectorx", "adbc"):
        frame = polars.read_database_uri("SELECT k, b, i, f, y, dt FROM things", url, engine=engine)
        equal(frame.rows(), [tuple(SCALARS[name] for name in frame.columns)], engine)

    with dbapi.connect(url, autocommit=True) as connection:
        for schema in [None, "public"]:
            equal(connection.adbc_get_table_schema("things", db_schema_filter=schema).names, columns)
        with raises(dbapi.ProgrammingError, "NOT_FOUND"):
            connection.adbc_get_table_schema("nope")
        [database] = connection.adbc_get_objects(db_schema_filter="public").read_all().to_pylist()
        [table] = database["catalog_db_schemas"][0]["db_schema_tables"]
        positions = {column["ordinal_position"]: column["column_name"] for column in table["table_columns"]}
        equal(positions, dict(enumerate(columns, 1)))
        [key] = table["table_constraints"]
        equal((key["constraint_type"], key["constraint_column_names"]), ("PRIMARY KEY", ["k"]))

    inspector = sqlalchemy.inspect(sqlalchemy.create_engine(url.replace("://", "+psycopg://")))
    equal(inspector.get_schema_names(), ["public"])
    types = {column["name"]: str(column["type"]) for column in inspector.get_columns("things")}
    equal((list(types), types["d"]), (columns, "NUMERIC(38, 2)"))
    equal(inspector.get_pk_constraint("things")["constrained_columns"], ["k"])
    equal(inspector.get_table_options("things"), {})

    with psycopg.connect(url) as connection:
        sql = """SELECT data_type, numeric_precision, numeric_scale FROM information_schema.columns
            WHERE table_schema = 'public' AND column_name IN ('i', 'f', 'd', 'a') ORDER BY ordinal_position"""
        numbers = [("integer", 32, 0), ("double precision", 53, None), ("numeric", 38, 2)]
        equal(connection.execute(sql).fetchall(), [*numbers, ("ARRAY", None, None)])
        sql = r"""SELECT s LIKE 'a/_' ESCAPE '/', s LIKE 'a\' ESCAPE '', s ILIKE 'A//' ESCAPE '/', s LIKE '/a_' ESCAPE '/'
            FROM (VALUES (1, 'a_'), (2, 'a\'), (3, 'a/')) t (n, s) ORDER BY n"""
        equal(connection.execute(sql).fetchall(), [(n == 0, n == 1, n == 2, True) for n in range(3)])


def time_zones(url: str) -> None:
    """As JDBC does, libpq sends the zone of its machine in the startup message."""
    os.environ["PGTZ"] = "America/New_York"
    with psycopg.connect(url) as connection:

        def state() -> object:
            sql = "SELECT current_setting(%s), tz::date FROM things"
            return connection.info.parameter_status("TimeZone"), *connection.execute(sql, ["timezone"]).fetchall()

        at_home = ("America/New_York", ("America/New_York", date(1969, 12, 31)))
        equal(state(), at_home)
        equal(connection.execute("SELECT i FROM things WHERE tz = %s", ["1969-12-31 19:00:01"]).fetchall(), [(7,)])
        for command, end in [("SET", connection.rollback), ("SET LOCAL", connection.commit)]:
            connection.execute(f"{command} TIME ZONE 'Asia/Tokyo'")
            equal(state(), ("Asia/Tokyo", ("Asia/Tokyo", date(1970, 1, 1))))
            end()
            equal(state(), at_home)
        with raises(psycopg.errors.FeatureNotSupported, "Mars/Olympus"):
            connection.execute("SET TIME ZONE 'Mars/Olympus'")


def protocol(url: str) -> None:
    options = "-c statement_timeout=200 --application-name=report"
    with psycopg.connect(url, options=options, autocommit=True) as connection:
        equal(connection.execute("SHOW application_name").fetchall(), [("report",)])
        with raises(psycopg.errors.QueryCanceled, "timed out"):
            connection.execute(ENDLESS)
    with raises(psycopg.OperationalError, "no setting"):
        psycopg.connect(url, options="-c work_mem=1GB")

    address = urlsplit(url)
    stream = socket.create_connection((address.hostname, address.port)).makefile("rwb")

    def exchange(*messages: bytes) -> bytes:
        """Each starts with its type. Returns all responses before ReadyForQuery."""
        for message in messages:
            kind, body = message[:1].strip(), message[1:]
            stream.write(kind + (len(body) + 4).to_bytes(4) + body)
        stream.flush()
        responses = b""
        while True:
            kind, body = stream.read(1), stream.read(int.from_bytes(stream.read(4)) - 4)
            if kind == b"Z":
                return responses
            responses += kind + body

    def parse(name: int, sql: bytes) -> bytes:
        return b"P%d\0%s\0\0\0" % (name, sql)

    def bind(portal: int) -> bytes:
        return b"B%d\0%d\0" % (portal, 0) + bytes(6)

    exchange(b" \0\3\0\0user\0ann\0\0")
    equal(exchange(parse(0, b"-- ping"), bind(0), b"E0\0" + bytes(4), b"S"), b"12I")
    # The portal has ended with its transaction.
    contains(b"C26000", exchange(b"E0\0" + bytes(4), b"S"))
    exchange(b"QBEGIN\0")
    contains(b"at most 16 open portals", exchange(*map(bind, range(17)), b"S"))
    equal(exchange(b"QCOMMIT\0"), b"CROLLBACK\0")
    statements = [parse(name, b"") for name in range(1, 1025)]
    contains(b"at most 1024 prepared", exchange(*statements, b"S"))
    exchange(b"QDEALLOCATE ALL\0")
    equal(exchange(*statements, b"S"), b"1" * 1024)


def arrow(url: str) -> None:
    url += "/query"
    frame = polars.read_ipc_stream(f"{url}?sql={quote('SELECT * FROM things')}")
    equal(frame.drop("m").rows(), [ROW])
    sums = urlopen(url, b"SELECT sum(value), avg(value) FROM range(4)").read()
    equal(polars.read_ipc_stream(sums).dtypes, [polars.Int64, polars.Float64])
    for count in [0, 20000]:
        body = urlopen(url, b"SELECT * FROM range(%d)" % count).read()
        equal(polars.read_ipc_stream(body).shape, (count, 1))
    with raises((IncompleteRead, ConnectionError), "Incomplete|onnection"):
        urlopen(url, b"SELECT 1 / (value - 19999) FROM range(20000)").read()
    with raises(HTTPError, "400"):
        urlopen(url, b"DROP TABLE things")
    with raises(HTTPError, "413"):
        urlopen(url, b" " * (40 << 20))
    for headers in [
        {"Host": "rebound.example"},
        {"Origin": "null"},
        {"Sec-Fetch-Site": "cross-site"},
        {"Sec-Fetch-Site": "none"},
    ]:
        with raises(HTTPError, "403"):
            urlopen(Request(url, b"SELECT 1", headers))


def secured(postgres_url: str, arrow_url: str, certificate: str) -> None:
    def over_postgres(user: str, password: str, mode: str = "verify-full") -> object:
        url = f"{postgres_url}?sslmode={mode}&sslrootcert={certificate}"
        with psycopg.connect(url, user=user, password=password) as connection:
            return connection.execute("SELECT 1").fetchall()

    def over_http(user: str, password: str) -> object:
        token = base64.b64encode(f"{user}:{password}".encode()).decode()
        headers = {"Authorization": f"Basic {token}"} if user else {}
        request = Request(f"{arrow_url}/query", b"SELECT 1", headers)
        context = ssl.create_default_context(cafile=certificate)
        return polars.read_ipc_stream(urlopen(request, context=context).read()).rows()

    equal(over_postgres("ann", "s3:c=r"), [(1,)])
    equal(over_http("ann", "s3:c=r"), [(1,)])
    with raises(psycopg.OperationalError, "requires TLS"):
        over_postgres("ann", "s3:c=r", "disable")
    for user, password in [("ann", "wrong"), ("bob", "s3:c=r"), ("", "none")]:
        with raises(psycopg.OperationalError, "authentication failed"):
            over_postgres(user, password)
        with raises(HTTPError, "401"):
            over_http(user, password)


def arrow_as(url: str, certificate: str, login: str, sql: str) -> None:
    """Prints the rows of a query, or exits with its error."""
    headers = {"Authorization": f"Basic {base64.b64encode(login.encode()).decode()}"}
    request = Request(f"{url}/query", sql.encode(), headers)
    try:
        body = urlopen(request, context=ssl.create_default_context(cafile=certificate)).read()
    except HTTPError as error:
        sys.exit(f"{error.code} {error.read().decode()}")
    print(polars.read_ipc_stream(body).rows())


def terminal(program: str, broker: str, home: str) -> None:
    def session(*steps: tuple[str, str]) -> None:
        variables = {"HOME": home, "TMPDIR": home, "TERM": "xterm"}
        shell = pexpect.spawn(program, ["sql", "-b", broker], 100, env=variables)
        shell.expect("sql> ")
        for keys, expected in steps:
            shell.send(keys)
            shell.expect(expected)
        shell.sendeof()
        shell.expect(pexpect.EOF)
        equal(shell.wait(), 0)

    table = "CREATE TABLE g (secret INT) WITH ('connector' = 'datagen');\r"
    session(
        (table, "\n.*sql> "),
        ("SELECT 1000 + 1 FROM g;\r", "1001"),
        ("\x03", "canceled.*sql> "),
        ("SELECT ';' AS s,\r", "-> "),
        ("600 * 8\x7f7; -- done\r", "4200.*sql> "),
    )
    session(("\x1b[A\r", "4200.*sql> "))
    equal(Path(home, ".thalweg_flow_history").read_text().count("secret"), 0)


def writes(url: str) -> None:
    values: dict[str, object] = {
        "text": "é'); DROP TABLE t; --\\\n$1",
        "boolean": True,
        "smallint": -7,
        "bigint": -(2**63),
        "double precision": 1e-300,
        "numeric(20, 2)": Decimal("-123456789012345678.90"),
        "bytea": b"\x00\xff'",
        "date": date(1969, 12, 31),
        "time(3)": time(1, 2, 3, 4000),
        "timestamp": datetime(2026, 1, 2, 3, 4, 5, 678901),
        "timestamptz": datetime(2026, 1, 2, 3, 4, 5, 678901, UTC),
        "array<int>": [1, None],
    }
    row = tuple(values.values())
    nulls = (None,) * len(row)
    with psycopg.connect(url, autocommit=True, target_session_attrs="read-write") as connection:
        connection.execute("SET TIME ZONE 'Asia/Tokyo'")
        columns = ", ".join(f"c{index} {name}" for index, name in enumerate(values))
        connection.execute(f"CREATE TABLE t ({columns})", prepare=True)
        for placeholder in ["%t", "%b"]:
            cursor = connection.cursor()
            placeholders = ", ".join([placeholder] * len(row))
            cursor.executemany(f"INSERT INTO t VALUES ({placeholders})", [row, nulls])
            equal(cursor.rowcount, 2)
        equal(connection.execute("SELECT * FROM t").fetchall(), [row, nulls] * 2)

        connection.execute("CREATE MATERIALIZED VIEW v AS SELECT c2 FROM t", prepare=True)
        jobs = connection.execute("SHOW JOBS", prepare=True).fetchall()
        equal([job[:2] for job in jobs], [("v", "running")])
        dropped = connection.execute("DROP MATERIALIZED VIEW v", prepare=True)
        equal(dropped.statusmessage, "DROP MATERIALIZED VIEW")


if __name__ == "__main__":
    globals()[sys.argv[1]](*sys.argv[2:])
