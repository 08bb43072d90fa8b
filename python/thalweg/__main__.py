"""The command `thalweg`."""

import os
import sys

from .broker import PROGRAM


def main() -> None:
    """Replaces this process with the program."""
    os.execv(PROGRAM, ["thalweg", *sys.argv[1:]])


if __name__ == "__main__":
    main()
