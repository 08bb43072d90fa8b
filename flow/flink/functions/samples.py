"""The functions that the cases udf_python* and the tests of failures call."""

import os
import sys
import time
from collections.abc import Iterator
from decimal import Decimal
from typing import Any

from pyflink.common import Row
from pyflink.table import DataTypes
from pyflink.table.udf import ScalarFunction, udaf, udf, udtf

EVERYTHING = """ROW<b BOOLEAN, t TINYINT, i BIGINT, f FLOAT, x DOUBLE, d DECIMAL(38, 18), s STRING,
    y BYTES, dt DATE, tm TIME, ts TIMESTAMP(6), ltz TIMESTAMP_LTZ(3), a ARRAY<INT>>"""

show = udf(lambda *values: ascii(values), result_type="STRING")
pack = udf(lambda *values: Row(*values), result_type=EVERYTHING)
tax = udf(lambda net: net and net * Decimal("1.075"), result_type=DataTypes.DECIMAL(38, 18))
halve = udf(lambda values: values / 2, result_type="DOUBLE", func_type="pandas")
widen = udf(lambda value: repr(value), input_types=["DOUBLE"], result_type="STRING")
total = udaf(lambda values: values.sum(), result_type="BIGINT", func_type="pandas")
countdown = udtf(lambda start: range(start or 0, 0, -1), result_types=DataTypes.INT())

LETTERS = DataTypes.FIELD("letters", DataTypes.MAP(DataTypes.STRING(), DataTypes.INT()))


@udf(result_type=DataTypes.ROW([DataTypes.FIELD("name", DataTypes.STRING()), LETTERS]))
def profile(name: str) -> Any:
    return Row(letters={letter: name.count(letter) for letter in name}, name=name)


@udtf(result_types=["STRING", "INT"])
def pieces(text: str | None, separator: str) -> Iterator[tuple[str, int]]:
    for piece in text.split(separator) if text else []:
        yield piece, len(piece)


class Greet(ScalarFunction):
    def open(self, context: Any) -> None:
        context.get_metric_group().add_group("greetings").counter("opened").inc()
        self.greeting: str = context.get_job_parameter("greeting", "?")

    def eval(self, name: str) -> str:
        return self.greeting + name


greet = udf(Greet(), result_type=DataTypes.STRING())


@udf(result_type="STRING")
def obey(order: str) -> str:
    """Fails in the way that its argument names."""
    if order == "throw":
        raise ValueError("as ordered")
    if order == "hang":
        time.sleep(1e6)
    if order == "exit":
        sys.exit(3)
    if order == "halt":
        os._exit(4)
    if order == "print":
        print("printed as ordered")
    return order
