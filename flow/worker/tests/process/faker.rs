//! The `faker` connector.

use crate::harness::Workspace;

const TABLE: &str = r"CREATE TABLE t (
    n INT, price DECIMAL(5, 2), code STRING, spell STRING, ts TIMESTAMP_LTZ(3), born DATE,
    at TIME, tags ARRAY<STRING>, m MAP<STRING, BOOLEAN>, who ROW<name STRING>, p AS PROCTIME()
) WITH ('connector' = 'faker', 'number-of-rows' = '500',
    'fields.n.expression' = '#{number.number_between ''-1'',''2''}',
    'fields.price.expression' = '#{Number.randomDouble ''2'',''10'',''20''}',
    'fields.code.expression' = '#{regexify ''(a|b){2}\d''}-#{bothify ''?#''}',
    'fields.spell.expression' = '#{harry_potter.spells}', 'fields.spell.null-rate' = '0.5',
    'fields.ts.expression' = '#{date.past ''15'',''5'',''DAYS''}',
    'fields.born.expression' = '#{date.birthday}',
    'fields.at.expression' = '#{time.future ''15'',''SECONDS''}',
    'fields.tags.expression' = '#{Options.option ''x,'',''y}''}', 'fields.tags.length' = '3',
    'fields.m.key.expression' = 'k', 'fields.m.value.expression' = '#{bool.bool}',
    'fields.who.name.expression' = '#{Name.firstName} #{Name.lastName}');";

#[test]
fn values_follow_their_expressions() {
    let workspace = Workspace::new(&format!(
        "{TABLE} SET 'execution.runtime-mode' = 'batch';
        SELECT COUNT(*), MIN(n), MAX(n), COUNT(DISTINCT m['k']), COUNT(spell) BETWEEN 1 AND 499 FROM t
        WHERE price BETWEEN 10 AND 20 AND REGEXP(code, '^[ab][ab][0-9]-[a-z][0-9]$')
            AND ts BETWEEN NOW() - INTERVAL '16' DAY AND NOW() - INTERVAL '4' DAY
            AND YEAR(born) < YEAR(NOW()) - 16 AND tags[3] IN ('x,', 'y}}') AND who.name LIKE '_% _%'"
    ));
    let mut job = workspace.run();
    job.exit_code();
    assert!(
        job.stderr()
            .contains("has no words for harry_potter.spells")
    );
    assert_eq!(job.succeeds(), "+I[500, -1, 1, 2, true]\n");
}

#[test]
fn a_lookup_finds_a_row_for_each_key() {
    let workspace = Workspace::new(&format!(
        "{TABLE} CREATE TABLE u (n INT, v STRING) WITH ('connector' = 'faker',
            'fields.n.expression' = '7', 'fields.v.expression' = 'found');
        SELECT t.n - u.n, v FROM t JOIN u FOR SYSTEM_TIME AS OF t.p ON t.n = u.n"
    ));
    assert_eq!(workspace.run().succeeds(), "+I[0, found]\n".repeat(500));
}

#[test]
fn the_computed_columns_of_a_lookup_table_are_null_without_a_match() {
    let workspace = Workspace::new(
        "CREATE TABLE u (p AS PROCTIME(), twice AS COALESCE(n * 2, 0), n INT)
            WITH ('connector' = 'faker', 'fields.n.expression' = '7');
        SELECT k, twice, n FROM (VALUES (1), (2)) t (k)
            LEFT JOIN u FOR SYSTEM_TIME AS OF p ON k = n AND twice > 2",
    );
    assert_eq!(
        workspace.run().succeeds(),
        "+I[1, null, null]\n+I[2, 4, 2]\n"
    );
}

#[test]
fn check_names_the_expression_that_is_wrong() {
    for (from, to, message) in [
        (
            "fields.n.",
            "fields.o.",
            "'fields.n.expression' is required",
        ),
        (
            "date.birthday",
            "name.name",
            "'fields.born.expression': cannot cast",
        ),
        (
            "bothify",
            "neither",
            "'neither' with 1 arguments is not supported",
        ),
        ("{2}", "{999}{999}", "at most 10000 bytes"),
    ] {
        let workspace = Workspace::new(&format!("{} SELECT * FROM t", TABLE.replace(from, to)));
        workspace.flow("check job.sql").fails_with(message);
    }
}
