"""Appends a use of every public item that has none yet, from rustdoc's JSON of a release.

    list_items.py DIRECTORY_OF_JSON_FILES OUTPUT_DIRECTORY

README.md has the command that makes the JSON files.
"""

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = dict[str, Any]

PRELUDE = set(
    "AsRef Box Clone Copy Default DoubleEndedIterator Eq ExactSizeIterator Extend Fn FnMut FnOnce From FromIterator Future "
    "Into IntoIterator Iterator Option Ord PartialEq PartialOrd Send Sized String Sync ToString TryFrom TryInto Unpin Vec".split()
)
# Rustdoc gives the private module that defines an item. The public path keeps this many of the leading segments.
DEPTHS = {"std::os": 3, "std::sync::atomic": 3, "std::sync::mpsc": 3, "std": 2, "serde": 2, "tokio::io": 2, "prost::encoding": 2}
DEPTHS |= dict.fromkeys(["anyhow", "bytes", "http", "prost", "rustls", "serde_json"], 1)
# The compiler implements these traits, and stable Rust either cannot name them or seldom needs them.
UNCHECKED_TRAITS = {"Drop", "Freeze", "RefUnwindSafe", "StructuralPartialEq", "Unpin", "UnsafeUnpin", "UnwindSafe", "TrivialClone"}


def variant_of(value: Json | str) -> tuple[str, Any]:
    """Splits one of rustdoc's enums into its name and its content."""
    return (value, None) if isinstance(value, str) else next(iter(value.items()))


def is_complete(text: str) -> bool:
    """Whether the text names all its types. Those of most libraries are left to inference."""
    return not re.search(r"(?<![\w'])_(?![\w:])", text)


def raw(name: str) -> str:
    return f"r#{name}" if name in ("type", "match", "gen", "ref", "in") else name


class Crate:
    """The public items of one crate."""

    def __init__(self, file: Path, public_paths: dict[str, str]) -> None:
        self.document: Json = json.loads(file.read_text())
        self.name = file.stem
        self.public_paths = public_paths
        self.self_type = "Self"
        self.exports = sorted(self.walk(self.document["root"], self.name), key=lambda pair: (pair[0].count(":"), pair[0]))
        for path, id_ in self.exports:
            if str(id_) in self.document["index"] and str(id_) in self.document["paths"]:
                public_paths.setdefault(self.definition(id_), path)

    def item(self, id_: int) -> Json:
        item: Json = self.document["index"][str(id_)]
        return item

    def definition(self, id_: int) -> str:
        return "::".join(self.document["paths"].get(str(id_), {"path": []})["path"])

    def walk(self, module: int, prefix: str) -> Iterator[tuple[str, int]]:
        """Yields every public path below a module."""
        for id_ in self.item(module)["inner"]["module"]["items"]:
            kind, inner = variant_of(self.item(id_)["inner"])
            if kind == "use" and inner["is_glob"]:
                yield from self.walk(inner["id"], prefix)
                continue
            name, target = (inner["name"], inner["id"]) if kind == "use" else (self.item(id_)["name"], id_)
            yield f"{prefix}::{name}", target
            if str(target) in self.document["index"] and "module" in self.item(target)["inner"]:
                yield from self.walk(target, f"{prefix}::{name}")

    def path(self, path: Json) -> str:
        defined = re.sub("^serde_core", "serde", re.sub("^(core|alloc)::", "std::", self.definition(path["id"])))
        parts = defined.split("::")
        depth = next((depth for prefix, depth in DEPTHS.items() if defined.startswith(f"{prefix}::")), None)
        if defined in self.public_paths:
            name = self.public_paths[defined]
        elif parts[0] == "std" and parts[-1] in PRELUDE or defined == "std::result::Result":
            name = parts[-1]
        elif depth:
            name = "::".join([*parts[:depth], parts[-1]])
        else:
            return "_"
        return name + self.arguments(path["args"])

    def arguments(self, arguments: Json | None) -> str:
        if not arguments:
            return ""
        kind, inner = variant_of(arguments)
        if kind == "parenthesized":
            return f"({', '.join(map(self.type, inner['inputs']))}) -> {self.type(inner['output'])}"
        texts = [self.type(a["type"]) if "type" in a else a.get("lifetime") or a["const"]["expr"] for a in inner["args"]]
        for constraint in inner["constraints"]:
            kind, bound = variant_of(constraint["binding"])
            texts.append(constraint["name"] + (f" = {self.type(bound['type'])}" if kind == "equality" else f": {self.bounds(bound)}"))
        return f"<{', '.join(texts)}>" if texts else ""

    def trait(self, bound: Json) -> str:
        lifetimes = ", ".join(parameter["name"] for parameter in bound["generic_params"])
        return (f"for<{lifetimes}> " if lifetimes else "") + "?" * (bound.get("modifier") == "maybe") + self.path(bound["trait"])

    def bounds(self, bounds: list[Json]) -> str:
        return " + ".join(bound.get("outlives") or self.trait(bound["trait_bound"]) for bound in bounds if "use" not in bound)

    def type(self, type_: Json | None) -> str:
        kind, inner = variant_of(type_ or {"tuple": []})
        match kind:
            case "resolved_path":
                return self.path(inner)
            case "primitive" | "generic":
                return {"Self": self.self_type, "never": "_"}.get(inner, str(inner))
            case "tuple":
                return f"({', '.join(map(self.type, inner))}{',' * (len(inner) == 1)})"
            case "slice":
                return f"[{self.type(inner)}]"
            case "array":
                return f"[{self.type(inner['type'])}; {inner['len']}]"
            case "borrowed_ref":
                return "&" + f"{inner['lifetime'] or ''} {'mut ' * inner['is_mutable']}{self.type(inner['type'])}".lstrip()
            case "impl_trait":
                return f"(impl {self.bounds(inner)})"
            case "dyn_trait":
                text = " + ".join(filter(None, [*map(self.trait, inner["traits"]), inner["lifetime"]]))
                return f"(dyn {text})" if is_complete(text) else "_"
            case "qualified_path":
                return f"{self.type(inner['self_type'])}::{inner['name']}" if "generic" in inner["self_type"] else "_"
        return "_"

    def generics(self, *scopes: Json) -> tuple[str, str]:
        """Returns the parameter list and the `where` clause of nested scopes."""
        parameters, conditions = [], []
        for scope in scopes:
            for parameter in scope["params"]:
                kind, inner = variant_of(parameter["kind"])
                if kind == "const":
                    parameters.append(f"const {parameter['name']}: {self.type(inner['type'])}")
                elif not inner.get("is_synthetic"):
                    bounds = self.bounds(inner["bounds"]) if kind == "type" else " + ".join(inner["outlives"])
                    parameters.append(parameter["name"] + (f": {bounds}" if bounds else ""))
            for kind, inner in map(variant_of, scope["where_predicates"]):
                if kind == "bound_predicate":
                    conditions.append(f"{self.type(inner['type'])}: {self.bounds(inner['bounds'])}")
                else:
                    conditions.append(f"{inner['lifetime']}: {' + '.join(inner['outlives'])}")
        parameters.sort(key=lambda text: not text.startswith("'"))
        return f"<{', '.join(parameters)}>" if parameters else "", f" where {', '.join(conditions)}" if conditions else ""

    def call(self, path: str, function: Json, *outer: Json) -> str:
        """Returns a function that calls this one with the released types of its arguments and result."""
        generics, conditions = self.generics(*outer, function["generics"])
        types = [self.type(type_) for _, type_ in function["sig"]["inputs"]]
        if any("(impl _)" in text for text in types):
            # The bound is a trait without a public path, so no argument can be declared or inferred.
            return ""
        declared = ", ".join(f"a{n}: {text}" for n, text in enumerate(types) if is_complete(text))
        passed = ", ".join(f"a{n}" if is_complete(text) else "any()" for n, text in enumerate(types))
        named = [p["name"] for p in function["generics"]["params"] if not p["name"].startswith(("'", "impl "))]
        call = f"{path}::<{', '.join(named)}>({passed})" if named else f"{path}({passed})"
        result = self.type(function["sig"]["output"])
        prefix, suffix = ("async ", ".await") if function["header"]["is_async"] else ("", "")
        return f"{prefix}fn f{generics}({declared}){conditions} {{ let _: {'_' if '(impl ' in result else result} = {call}{suffix}; }}"

    def pattern(self, path: str, item: Json) -> str:
        """Returns a match arm that checks the fields of a struct or a variant, and that none was added."""
        kind, inner = variant_of(variant_of(item["inner"])[1]["kind"])
        ids = inner if kind == "tuple" else inner["fields"] if inner else []
        is_open = None in ids or "non_exhaustive" in item["attrs"] or (kind != "tuple" and inner and inner["has_stripped_fields"])
        fields = [self.item(id_) for id_ in ids if id_ is not None]
        bound = [f"{raw(field['name'])}: a{n}" for n, field in enumerate(fields)] + [".."] * bool(is_open)
        checks = "".join(f"let _: &{self.type(field['inner']['struct_field'])} = a{n}; " for n, field in enumerate(fields))
        return f"{path} {{ {', '.join(bound)} }} => {{ {checks}}}"

    def data_type(self, path: str, item: Json) -> Iterator[str]:
        kind, inner = variant_of(item["inner"])
        names = ", ".join(parameter["name"] for parameter in inner["generics"]["params"])
        self.self_type = f"{path}<{names}>" if names else path
        generics, conditions = self.generics(inner["generics"])
        if kind == "struct":
            arms = [self.pattern(path, item)]
        else:
            arms = [self.pattern(f"{path}::{variant['name']}", variant) for variant in map(self.item, inner["variants"])]
            arms += ["_ => {}"] * ("non_exhaustive" in item["attrs"] or not arms)
        yield f"fn f{generics}(a: &{self.self_type}){conditions} {{ match a {{ {' '.join(arms)} }} }}"

        traits = set()
        for block in (self.item(id_)["inner"]["impl"] for id_ in inner["impls"]):
            self.self_type = self.type(block["for"])
            if not block["trait"]:
                yield from self.members(f"<{self.self_type}>", block["items"], block["generics"])
            elif self.self_type == path and not (block["generics"]["params"] or block["is_negative"]):
                traits.add(self.path(block["trait"]))
        checked = [t for t in sorted(traits) if is_complete(t) and t.split("::")[-1] not in UNCHECKED_TRAITS and not re.search("[&']", t)]
        if checked:
            yield f"fn f() where {path}: {' + '.join(checked)} {{}}"

    def members(self, owner: str, ids: list[int], *scopes: Json) -> Iterator[str]:
        for member in map(self.item, ids):
            kind, inner = variant_of(member["inner"])
            if kind == "function":
                yield self.call(f"{owner}::{member['name']}", inner, *scopes)
            elif kind == "assoc_const":
                generics, conditions = self.generics(*scopes)
                yield f"fn f{generics}(){conditions} {{ let _: {self.type(inner['type'])} = {owner}::{member['name']}; }}"

    def trait_members(self, id_: int, trait: Json) -> Iterator[str]:
        self.self_type = "This"
        arguments = [{"lifetime": parameter["name"]} for parameter in trait["generics"]["params"]]
        bound = {"trait": {"id": id_, "args": {"angle_bracketed": {"args": arguments, "constraints": []}}}, "generic_params": []}
        this = {"params": [{"name": "This", "kind": {"type": {"bounds": [{"trait_bound": bound}]}}}], "where_predicates": []}
        yield from self.members(f"<This as {self.trait(bound)}>", trait["items"], this, trait["generics"])

    def uses(self, path: str, id_: int) -> Iterator[str]:
        if str(id_) not in self.document["index"] or self.public_paths.get(self.definition(id_), path) != path:
            yield f"use {path};"
            return
        kind, inner = variant_of(self.item(id_)["inner"])
        if kind == "function":
            yield self.call(path, inner)
        elif kind in ("struct", "enum"):
            yield from self.data_type(path, self.item(id_))
        elif kind in ("constant", "static"):
            yield f"fn f() {{ let _: &{self.type(inner['type'])} = &{path}; }}"
        else:
            yield f"use {path};"
            if kind == "trait":
                yield from self.trait_members(id_, inner)


def main() -> None:
    source, output = map(Path, sys.argv[1:])
    public_paths = {"serde_json::raw::RawValue": "serde_json::value::RawValue"}
    crates = [Crate(file, public_paths) for file in sorted(source.glob("*.json"))]
    output.mkdir(parents=True, exist_ok=True)
    for crate in crates:
        lines = [f"const _: () = {{ {use} }};\n" for path, id_ in crate.exports for use in crate.uses(path, id_) if use]
        file = output / f"{crate.name}.in"
        earlier = file.read_text().splitlines(keepends=True) if file.exists() else []
        file.write_text("".join(dict.fromkeys(earlier + lines)))


if __name__ == "__main__":
    main()
