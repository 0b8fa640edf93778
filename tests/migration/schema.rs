//! Tests of `--schema-only`.

use crate::support::{Importer, execute, rows, same_rows, with_clusters};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorate_tests::Setup;

const SCHEMA: &str = r#"
CREATE KEYSPACE "Shop" WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1} AND durable_writes = false;
CREATE TYPE "Shop"."Z z" ("a""b" int, "select" text);
CREATE TYPE "Shop".a (z frozen<"Z z">, t tuple<int, text>);
CREATE TABLE "Shop"."table" (z int, "K" text, y int, "é, b" int, s int STATIC, u a, m map<text, int>,
    v vector<float, 3>, PRIMARY KEY ((z, "K"), y, "é, b"))
    WITH CLUSTERING ORDER BY (y DESC, "é, b" ASC) AND comment = 'it''s' AND default_time_to_live = 600
    AND compaction = {'class': 'LeveledCompactionStrategy'} AND compression = {'enabled': false}
    AND bloom_filter_fp_chance = 0.0001 AND extensions = {'x': 0x01};
CREATE INDEX ON "Shop"."table" (keys(m));
CREATE INDEX ON "Shop"."table" ("é, b");
CREATE INDEX ON "Shop"."table" (v) USING 'sai' WITH OPTIONS = {'similarity_function': 'euclidean'};
CREATE TABLE "Shop".masked (k int PRIMARY KEY, a text MASKED WITH mask_inner(1, null),
    b blob MASKED WITH mask_replace(0xab), c text MASKED WITH mask_replace('it''s'), d int MASKED WITH DEFAULT);
CREATE TABLE "Shop".sparse (k int PRIMARY KEY, a int, b int) WITH COMPACT STORAGE;
CREATE TABLE "Shop".dense (k int, c int, d int, n counter, PRIMARY KEY (k, c, d)) WITH COMPACT STORAGE;
CREATE TABLE "Shop".base (k int PRIMARY KEY, "V" text, w int);
CREATE MATERIALIZED VIEW "Shop".by_value AS SELECT k, "V" FROM "Shop".base WHERE "V" IS NOT NULL AND k > 3
    PRIMARY KEY ("V", k) WITH CLUSTERING ORDER BY (k DESC);
CREATE FUNCTION "Shop".f (a int, "B" int) CALLED ON NULL INPUT RETURNS int LANGUAGE wasm AS 'MODULE';
CREATE AGGREGATE "Shop".total (int) SFUNC f STYPE int INITCOND 7;
INSERT INTO "Shop".base (k) VALUES (1)"#;

const MODULE: &str = r#"(module (memory (export "memory") 1)
    (func (export "alloc") (param i32) (result i32) i32.const 0)
    (func (export "f") (param i32 i32) (result i64) i64.const 8))"#;

#[test]
fn schema_only_creates_an_identical_schema_and_completes_a_partial_one() -> anyhow::Result<()> {
    let setup = || Setup::nodes(1).set("user_functions=true");
    with_clusters(setup(), setup(), async |source, target| {
        execute(
            source,
            &SCHEMA.replace("MODULE", &STANDARD.encode(wat::parse_str(MODULE)?)),
        )
        .await?;
        let importer = || anyhow::Ok(Importer::new(source, target)?.with(&["--keyspace=Shop"]));
        importer()?
            .run(
                &["--schema-only", "--table=Shop.base", "--exclude=by_value"],
                0,
            )
            .await?;
        // The keyspace, two types and one table.
        let describe = r#"DESCRIBE KEYSPACE "Shop""#;
        assert_eq!(rows(target, describe).await?.len(), 4);

        importer()?.run(&["--schema-only"], 0).await?;
        assert_eq!(same_rows(source, target, describe).await?, 14);
        assert!(
            rows(target, r#"SELECT * FROM "Shop".base"#)
                .await?
                .is_empty()
        );
        let again = importer()?.run(&["--check", "--json"], 0).await?;
        assert_eq!(again.json("/check/statements")?, serde_json::json!([]));
        Ok(())
    })
}
