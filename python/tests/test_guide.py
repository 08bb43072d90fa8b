"""Runs the examples of docs/testing.md. Each fragment is completed to a program that produces a record."""

import os
import subprocess
from pathlib import Path

import pytest

PRODUCE = '"thalweg", "produce", "t", "--value=1", "-b", servers'

# Each language has its file, its command, and the program around the fragment.
PROGRAMS = {
    "python": ("test_it.py", "pytest test_it.py", "FRAGMENT"),
    "java": (
        "It.java",
        "java It.java",
        """class It { public static void main(String[] args) throws Exception {
        FRAGMENT
        System.exit(new ProcessBuilder(PRODUCE).start().waitFor()); } }""",
    ),
    "go": (
        "it_test.go",
        "go test -count=1 it_test.go",
        """package it
        import ("encoding/json"; "os/exec"; "testing")
        func TestIt(t *testing.T) {
        FRAGMENT
        if err := exec.Command(PRODUCE).Run(); err != nil { t.Fatal(err) } }""",
    ),
    "js": (
        "it.mjs",
        "node it.mjs",
        """import { execFileSync, spawn } from "node:child_process";
        import { once } from "node:events";
        import { createInterface } from "node:readline";
        import { after, test } from "node:test";
        FRAGMENT
        test("it", () => { execFileSync("env", [PRODUCE]); });""",
    ),
    "rust": (
        "it.rs",
        "rustc --edition 2021 it.rs && ./it",
        """use std::{io::{BufRead, BufReader}, process::{Command, Stdio}};
        fn main() -> std::io::Result<()> {
        FRAGMENT
        Ok(assert!(Command::new("env").args([PRODUCE]).status()?.success())) }""",
    ),
}


@pytest.mark.parametrize("language", PROGRAMS)
def test_the_example_works(language: str, tmp_path: Path) -> None:
    fragment = Path(os.environ["GUIDE"]).read_text().split(f"```{language}\n")[1].split("```")[0]
    file, command, program = PROGRAMS[language]
    (tmp_path / file).write_text(program.replace("PRODUCE", PRODUCE).replace("FRAGMENT", fragment))
    subprocess.run(command, shell=True, cwd=tmp_path, check=True, timeout=600)
