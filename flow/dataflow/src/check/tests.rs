//! Mistakes in a dataflow, and where they are reported.

use std::path::Path;

use crate::{Dataflow, Files};

const DATAFLOW: &str = "\
apiVersion: 0.5.0
meta: {name: d, version: 0.1.0, namespace: n}
config: {converter: json}
imports:
  - {pkg: n/p@1.0.0, path: p, functions: [{name: size}]}
types:
  order:
    type: object
    properties:
      item: {type: string}
topics:
  orders: {schema: {value: {type: order}}}
  sizes: {schema: {value: {type: u32}}}
services:
  s:
    sources: [{type: topic, id: orders}]
    states:
      seen: {type: keyed-state, properties: {key: {type: string}, value: {type: u32}}}
    window:
      sliding: {duration: 10s, slide: 5s}
      assign-timestamp:
        run: |
          fn time(_: Order, time: i64) -> Result<i64> { Ok(time) }
      transforms:
        - operator: map
          run: |

            fn item(order: Order) -> Result<String> {
                Ok(order.item)
            }
        - {operator: map, uses: size}
    sinks: [{type: topic, id: sizes}]
";
const PACKAGE: &str = "\
apiVersion: 0.5.0
meta: {name: p, version: 1.0.0, namespace: n}
functions:
  size:
    operator: map
    run: 'fn size(text: String) -> Result<u32> { Ok(text.len() as u32) }'
";

struct Package;

impl Files for Package {
    fn read(&mut self, path: &Path) -> Result<Vec<u8>, String> {
        let is_known = path == Path::new("p/sdf-package.yaml");
        is_known
            .then(|| PACKAGE.into())
            .ok_or("not found".to_owned())
    }
}

#[test]
fn each_mistake_is_reported_with_its_line() {
    assert!(Dataflow::parse("d.yaml", DATAFLOW, &mut Package).is_ok());
    for (old, new, line, cause) in [
        ("0.5.0", "0.4.0", 1, "use 0.5.0 or 0.6.0"),
        (
            "converter: json",
            "converter: raw",
            12,
            "need `converter: json`",
        ),
        ("path: p,", "", 5, "there is no hub"),
        ("path: p,", "path: q,", 5, "cannot read q/sdf-package.yaml"),
        ("name: size", "name: other", 5, "has no function `other`"),
        (
            "item: {type: string}",
            "item: {type: text}",
            10,
            "`text` is not declared",
        ),
        (
            "item: {type: string}",
            "item: {type: string, ttl: 1s}",
            10,
            "`ttl` is not allowed",
        ),
        (
            "type: object",
            "type: order",
            10,
            "`properties` is not allowed",
        ),
        ("types:", "types:\n  a: {type: a}", 7, "contains itself"),
        (
            "id: orders",
            "id: order",
            16,
            "topic `order` is not declared",
        ),
        (
            "value: {type: u32}}}\n    w",
            "value: {type: order}}}\n    w",
            18,
            "numbers and booleans only",
        ),
        (
            "    states:",
            "    states:\n      other: {from: t.seen}",
            18,
            "no state `t.seen`",
        ),
        ("slide: 5s", "slide: 11s", 20, "times the `slide`"),
        ("slide: 5s", "slide: soon", 20, "not a duration"),
        (
            "assign-timestamp",
            "assign_timestamp",
            21,
            "unknown field `assign_timestamp`",
        ),
        (
            "_: Order, time: i64",
            "_: Order",
            23,
            "(value: T, timestamp: i64)",
        ),
        (
            "operator: map\n",
            "operator: reduce\n",
            25,
            "must be map, filter",
        ),
        ("operator: map\n", "operator: filter\n", 28, "Result<bool>"),
        (
            "order: Order",
            "order: String",
            28,
            "takes String, but assign-timestamp `time` gives Order",
        ),
        (
            "order: Order",
            "order: Ordre",
            28,
            "`Ordre` is not declared",
        ),
        ("Ok(order.item)", "let = 1;", 29, "not valid Rust"),
        (
            "map, uses: size",
            "filter, lang: js, run: 'function all(x) { return true; }'",
            31,
            "one `lang`",
        ),
        ("map, uses", "filter, uses", 31, "declared as map"),
        (
            "sizes: {schema: {value: {type: u32",
            "sizes: {schema: {value: {type: i8",
            32,
            "type i8, but map `size` gives u32",
        ),
    ] {
        let errors = Dataflow::parse("d.yaml", &DATAFLOW.replacen(old, new, 1), &mut Package).err();
        let error = &errors.unwrap_or_else(|| panic!("{new} is accepted"))[0];
        assert!(
            error.line == line && error.message.contains(cause),
            "{new}: {error}"
        );
    }
}

#[test]
fn damaged_files_never_panic() {
    let mut rng = fastrand::Rng::with_seed(1);
    let words: Vec<_> = DATAFLOW
        .split_inclusive([' ', '\n', ',', '{', '<', '('])
        .collect();
    let mut accepted = 0;
    for _ in 0..300 {
        let (mut damaged, at) = (words.clone(), rng.usize(..words.len()));
        damaged[at] = ["", "é", words[rng.usize(..words.len())]][rng.usize(..3)];
        match Dataflow::parse("d.yaml", &damaged.concat(), &mut Package) {
            Ok(dataflow) => {
                accepted += dataflow
                    .plan("_flow-d-state.")
                    .sinks
                    .len()
                    .min(dataflow.rust().files.len())
            }
            Err(errors) => assert!(!errors.is_empty()),
        }
    }
    assert!(accepted > 0);
}
