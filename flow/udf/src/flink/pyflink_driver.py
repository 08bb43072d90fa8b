"""Runs PyFlink's functions without a JVM. It serves the requests that mod.rs describes."""

from __future__ import annotations

import decimal
import importlib
import json
import mmap
import os
import re
import resource
import struct
import sys
import threading
import time
import traceback
from collections.abc import Generator
from datetime import date, datetime, timedelta
from typing import Any

DESCRIBE, OPEN = 1, 2
DONE, FAILED, MISSING, TOO_LARGE = range(4)
# Offsets in the shared file.
ROW, STACK_WANTED = 0, 4

HEAD, COUNT, NUMBER, DOUBLE = map(struct.Struct, [">BI", ">I", ">q", ">d"])
EPOCH = datetime(1970, 1, 1)
MILLISECOND = timedelta(milliseconds=1)
INTEGER_BITS = {"TINYINT": 8, "SMALLINT": 16, "INT": 32, "BIGINT": 64}
JOB_PARAMETERS = "pipeline.global-job-parameters"


class Refusal(Exception):
    """A cause that needs no stack."""


class Request:
    def __init__(self, body: bytes) -> None:
        self.body, self.at = body, 0

    def flag(self) -> bool:
        self.at += 1
        return self.body[self.at - 1] != 0

    def fixed(self, shape: struct.Struct) -> Any:
        self.at += shape.size
        return shape.unpack_from(self.body, self.at - shape.size)[0]

    def binary(self) -> bytes:
        length = self.fixed(COUNT)
        self.at += length
        return self.body[self.at - length : self.at]

    def text(self) -> str:
        return self.binary().decode()

    def settings(self) -> dict[str, str]:
        return {self.text(): self.text() for _ in range(self.fixed(COUNT))}


def sized(data: bytes) -> bytes:
    return COUNT.pack(len(data)) + data


class Codec:
    """Converts between PyFlink's values of one type and the encoding of wire.rs."""

    def __init__(self, shape: dict[str, Any], zone: str | int) -> None:
        self.kind: str = shape["kind"]
        self.names: list[str] = shape["names"]
        self.children = [Codec(child, zone) for child in shape["children"]]
        digits: list[int] = shape["digits"] or [0, 0]
        self.precision, self.scale = digits
        self.row = importlib.import_module("pyflink.common").Row
        if self.kind == "TIMESTAMP_LTZ":
            pytz = importlib.import_module("pytz")
            self.zone = pytz.timezone(zone) if isinstance(zone, str) else pytz.FixedOffset(zone)
        elif self.kind == "INTERVAL":
            raise Refusal("PyFlink has no intervals")

    def read(self, request: Request) -> Any:
        kind = self.kind
        if not request.flag():
            return None
        if kind == "STRING":
            return request.text()
        if kind in INTEGER_BITS:
            return request.fixed(NUMBER)
        if kind in ("FLOAT", "DOUBLE"):
            return request.fixed(DOUBLE)
        if kind == "BOOLEAN":
            return request.flag()
        if kind == "BYTES":
            return request.binary()
        if kind == "DECIMAL":
            digits = int.from_bytes(request.binary(), "big", signed=True)
            return decimal.Decimal(f"{digits}E-{self.scale}")
        if kind == "DATE":
            return EPOCH.date() + timedelta(days=request.fixed(NUMBER))
        if kind == "TIME":
            return (EPOCH + request.fixed(NUMBER) * MILLISECOND).time()
        if kind in ("TIMESTAMP", "TIMESTAMP_LTZ"):
            micros = request.fixed(NUMBER) * 1000 + request.fixed(NUMBER) // 1000
            value = EPOCH + timedelta(microseconds=micros)
            # PyFlink attaches the session's zone to the time in UTC, and ignores a result's zone.
            return value if kind == "TIMESTAMP" else self.zone.localize(value)
        if kind == "ROW":
            row = self.row(*[child.read(request) for child in self.children])
            row.set_field_names(self.names)
            return row
        first, last = self.children[0], self.children[-1]
        if kind == "ARRAY":
            return [first.read(request) for _ in iter(request.flag, False)]
        return {first.read(request): last.read(request) for _ in iter(request.flag, False)}

    def write(self, value: Any, out: bytearray) -> None:
        out.append(value is not None)
        if value is None:
            return
        if not self.children:
            try:
                out += self.scalar(value)
            except (AttributeError, TypeError, ArithmeticError, struct.error):
                got = type(value).__name__
                raise Refusal(f"its result of type {got} does not fit {self.kind}") from None
        elif self.kind == "ROW":
            fields = value.get_fields_by_names(self.names) if isinstance(value, self.row) else value
            if not isinstance(fields, (list, tuple)) or len(fields) != len(self.children):
                raise Refusal(f"its result is no row of {len(self.children)} fields")
            for child, field in zip(self.children, fields):
                child.write(field, out)
        else:
            for item in zip(value) if self.kind == "ARRAY" else value.items():
                out.append(True)
                for child, part in zip(self.children, item):
                    child.write(part, out)
            out.append(False)

    def scalar(self, value: Any) -> bytes:
        kind = self.kind
        if kind == "STRING":
            return sized(value.encode())
        if kind in INTEGER_BITS:
            if value >> (INTEGER_BITS[kind] - 1) not in (0, -1):
                raise OverflowError
            return NUMBER.pack(value)
        if kind in ("FLOAT", "DOUBLE"):
            return DOUBLE.pack(value)
        if kind == "BOOLEAN":
            return bytes([bool(value)])
        if kind == "BYTES":
            return sized(value)
        if kind == "DECIMAL":
            context = decimal.Context(prec=self.precision)
            rounded = value.quantize(decimal.Decimal(f"1E-{self.scale}"), context=context)
            return sized(int(rounded.scaleb(self.scale, context)).to_bytes(16, "big", signed=True))
        if kind == "DATE":
            return NUMBER.pack(date.toordinal(value) - EPOCH.toordinal())
        if kind == "TIME":
            return NUMBER.pack((datetime.combine(EPOCH, value, None) - EPOCH) // MILLISECOND)
        millis, rest = divmod(value.replace(tzinfo=None) - EPOCH, MILLISECOND)
        return NUMBER.pack(millis) + NUMBER.pack(rest.microseconds * 1000)

    def arrow_type(self, arrow: Any) -> Any:
        if self.kind == "ARRAY":
            return arrow.list_(self.children[0].arrow_type(arrow))
        if self.kind == "DECIMAL":
            return arrow.decimal128(self.precision, self.scale)
        names = {kind: f"int{bits}" for kind, bits in INTEGER_BITS.items()}
        names.update(BOOLEAN="bool", FLOAT="float", DOUBLE="double", STRING="string")
        names.update(BYTES="binary", DATE="date32", TIME="time32[ms]")
        if self.kind == "TIMESTAMP":
            return arrow.timestamp(["s", "ms", "us", "ns"][(self.precision + 2) // 3])
        if self.kind not in names:
            raise Refusal(f"a pandas function with the type {self.kind} is not supported")
        return arrow.type_for_alias(names[self.kind])


def sql(declared: Any) -> str:
    """The name of a type, which is given as a name or as one of `DataTypes`."""
    if isinstance(declared, str):
        return declared
    kind = type(declared).__name__.removesuffix("Type").upper()
    if kind == "ROW":
        fields = (f"`{it.name.replace('`', '``')}` {sql(it.data_type)}" for it in declared.fields)
        return f"ROW<{', '.join(fields)}>"
    if kind in ("ARRAY", "MULTISET"):
        return f"{kind}<{sql(declared.element_type)}>"
    if kind == "MAP":
        return f"MAP<{sql(declared.key_type)}, {sql(declared.value_type)}>"
    sizes = [getattr(declared, name, None) for name in ("length", "precision", "scale")]
    listed = ", ".join(str(size) for size in sizes if size is not None)
    return kind.replace("LOCALZONEDTIMESTAMP", "TIMESTAMP_LTZ") + (listed and f"({listed})")


def job_parameters(settings: dict[str, str]) -> dict[str, str]:
    """Reads `a:1,b:2`, a YAML map, or a setting for each key."""
    prefix, text = JOB_PARAMETERS + ".", settings.get(JOB_PARAMETERS)
    if text is None:
        return {key[len(prefix) :]: it for key, it in settings.items() if key.startswith(prefix)}
    if text.lstrip().startswith("{"):
        return dict(importlib.import_module("ruamel.yaml").YAML(typ="base").load(text))

    def split(text: str, separator: str) -> list[str]:
        part = rf"""\s*(?:'((?:[^']|'')*)'|"((?:[^"]|"")*)"|([^{separator}]+))\s*"""
        found = re.findall(part, text)
        return [a.replace("''", "'") + b.replace('""', '"') + c.strip() for a, b, c in found]

    pairs = [split(pair, ":") for pair in split(text, ",")]
    if any(len(pair) != 2 for pair in pairs):
        raise Refusal(f"'{JOB_PARAMETERS}' must have the form key:value,key:value")
    return {key: value for key, value in pairs}


class Metric:
    """Stands for a group and for each kind of metric. Nothing is reported."""

    count = 0

    def add_group(self, *_: Any, **__: Any) -> Metric:
        return Metric()

    counter = gauge = meter = distribution = update = add_group

    def inc(self, n: int = 1) -> None:
        self.count += n

    def dec(self, n: int = 1) -> None:
        self.count -= n

    def mark_event(self, value: int = 1) -> None:
        self.count += value

    def get_count(self) -> int:
        return self.count


class Site:
    """An instance of a function, bound to the arguments of a call."""

    def __init__(self, request: Request) -> None:
        request.settings()
        paths = [os.path.abspath(request.text()) for _ in range(request.fixed(COUNT))]
        roots = [os.path.dirname(path) if path.endswith(".py") else path for path in paths]
        sys.path[:0] = [root for root in roots if root not in sys.path]

        identifier = request.text()
        module, _, name = identifier.rpartition(".")
        if not module:
            raise Refusal(f"'{identifier}' must have the form module.name")
        self.api = importlib.import_module("pyflink.table.udf")
        self.wrapper: Any = getattr(importlib.import_module(module), name, None)
        if isinstance(self.wrapper, self.api.UserDefinedAggregateFunctionWrapper):
            raise Refusal(f"{identifier} is an aggregate function, which is not supported")
        if not isinstance(self.wrapper, self.api.UserDefinedFunctionWrapper):
            raise Refusal(f"module {module} has no udf or udtf named {name}")
        self.is_table = isinstance(self.wrapper, self.api.UserDefinedTableFunctionWrapper)

    def describe(self, out: bytearray) -> None:
        result = self.wrapper._result_types if self.is_table else self.wrapper._result_type
        if isinstance(result, list):
            result = f"ROW<{', '.join(f'f{n} {sql(it)}' for n, it in enumerate(result))}>"
        out += bytes([self.is_table, bool(self.wrapper._deterministic)])
        for declared in [result, *(self.wrapper._input_types or [])]:
            out += sized(sql(declared).encode())

    def open(self, request: Request) -> None:
        settings, types = request.settings(), json.loads(request.text())
        self.parameters = [Codec(shape, types["zone"]) for shape in types["parameters"]]
        self.result = Codec(types["result"], types["zone"])
        self.function = self.wrapper._func
        if isinstance(self.function, self.api.UserDefinedFunction):
            pickle = importlib.import_module("cloudpickle")
            self.function = pickle.loads(pickle.dumps(self.function))
        else:
            self.function = self.wrapper._create_delegate_function()
        if self.wrapper._func_type == "pandas":
            # These imports take seconds, which would count against the first record's timeout.
            for module in ("pyarrow", "pandas"):
                importlib.import_module(module)
        self.function.open(self.api.FunctionContext(Metric(), job_parameters(settings)))

    def call(self, request: Request, shared: mmap.mmap, out: bytearray) -> None:
        count = request.fixed(COUNT)
        if self.wrapper._func_type == "pandas":
            rows = [[codec.read(request) for codec in self.parameters] for _ in range(count)]
            for value in self.vectorized(rows):
                self.result.write(value, out)
            return
        for row in range(count):
            COUNT.pack_into(shared, ROW, row)
            value = self.function.eval(*[codec.read(request) for codec in self.parameters])
            self.result.write(self.rows(value) if self.is_table else value, out)

    def rows(self, result: Any) -> Generator[Any, None, None]:
        if not isinstance(result, (list, range, Generator)):
            result = [] if result is None else [result]
        is_row = self.result.children[0].kind == "ROW"
        for item in result:
            fields = list(item) if isinstance(item, (tuple, self.result.row)) else [item]
            yield fields if is_row else fields[0]

    def vectorized(self, rows: list[list[Any]]) -> Any:
        arrow = importlib.import_module("pyarrow")
        columns = zip(self.parameters, zip(*rows))
        arrays = [arrow.array(values, codec.arrow_type(arrow)) for codec, values in columns]
        result = self.function.eval(*[array.to_pandas() for array in arrays])
        if len(result) != len(rows):
            raise Refusal(f"it returned {len(result)} values for {len(rows)} rows")
        return arrow.Array.from_pandas(result, type=self.result.arrow_type(arrow)).to_pylist()


def stack(frames: traceback.StackSummary) -> str:
    own = [frame for frame in frames if not frame.filename.startswith("<")]
    return "\n" + "".join(traceback.format_list(own))


class Driver:
    def __init__(self, path: str) -> None:
        with open(path, "r+b") as file:
            self.shared = mmap.mmap(file.fileno(), 0)
        # Standard input is a socket, which the function must not read.
        self.requests, self.replies = open(os.dup(0), "rb"), open(os.dup(0), "wb")
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        self.opened: list[Site] = []

    def send(self, tag: int, body: bytes | bytearray) -> None:
        self.replies.write(HEAD.pack(tag, len(body)) + body)
        self.replies.flush()

    def fail(self, tag: int, cause: str) -> None:
        self.send(tag, sized(cause.encode(errors="replace")))

    def watch(self, caller: int, worker: int) -> None:
        """Ends a function that hangs, when the worker asks for that or is gone."""
        while not self.shared[STACK_WANTED] and os.getppid() == worker:
            time.sleep(0.2)
        try:
            self.fail(FAILED, stack(traceback.extract_stack(sys._current_frames()[caller])))
        finally:
            os._exit(1)

    def handle(self, tag: int, request: Request) -> bytearray:
        out = bytearray()
        if tag == DESCRIBE:
            self.described = Site(request)
            self.described.describe(out)
        elif tag == OPEN:
            self.described.open(request)
            self.opened.append(self.described)
        else:
            self.opened[request.fixed(COUNT)].call(request, self.shared, out)
        return out

    def serve(self) -> None:
        watched = (threading.get_ident(), os.getppid())
        threading.Thread(target=self.watch, args=watched, daemon=True).start()
        while head := self.requests.read(HEAD.size):
            tag, length = HEAD.unpack(head)
            try:
                self.send(DONE, self.handle(tag, Request(self.requests.read(length))))
            except Refusal as refusal:
                self.fail(FAILED, str(refusal))
            except MemoryError:
                self.send(TOO_LARGE, b"")
            except BaseException as error:
                if tag == DESCRIBE and isinstance(error, ImportError):
                    self.fail(MISSING, f"{sys.executable}: {error}")
                else:
                    frames = stack(traceback.extract_tb(error.__traceback__))
                    self.fail(FAILED, f"{type(error).__name__}: {error}{frames}")
        for site in self.opened:
            site.function.close()


if __name__ == "__main__":
    if sys.platform == "linux":
        resource.setrlimit(resource.RLIMIT_DATA, (int(sys.argv[2]),) * 2)
    Driver(sys.argv[1]).serve()
    # The threads of a function must not keep the process alive.
    os._exit(0)
