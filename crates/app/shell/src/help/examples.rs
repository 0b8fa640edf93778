//! The examples that HELP prints after the syntax of a CQL statement.

/// Returns the examples of a topic.
pub(super) fn examples(topic: &str) -> &'static [&'static str] {
    match topic {
        "SELECT" => &[
            "SELECT item, quantity FROM shop.carts WHERE user = 'ada' LIMIT 10;",
            "SELECT user, sum(quantity) FROM shop.carts GROUP BY user;",
        ],
        "INSERT" => &[
            "INSERT INTO shop.carts (user, item, quantity) VALUES ('ada', 'tea', 2) USING TTL 3600;",
        ],
        "UPDATE" => &[
            "UPDATE shop.carts SET quantity = 3 WHERE user = 'ada' AND item = 'tea' IF quantity = 2;",
        ],
        "DELETE" => &["DELETE FROM shop.carts WHERE user = 'ada' AND item = 'tea';"],
        "BATCH" => &[
            "BEGIN BATCH\n    DELETE FROM shop.carts WHERE user = 'ada' AND item = 'tea';\n    \
             INSERT INTO shop.carts (user, item, quantity) VALUES ('ada', 'jam', 1);\n  APPLY BATCH;",
        ],
        "TRANSACTION" => &[
            "ALTER TABLE shop.accounts WITH transactional_mode = 'full';",
            "BEGIN TRANSACTION\n    LET ada = (SELECT * FROM shop.accounts WHERE user = 'ada');\n    \
             LET bob = (SELECT * FROM shop.accounts WHERE user = 'bob');\n    \
             IF ada.balance >= 10 AND bob.balance IS NOT NULL THEN\n      UPDATE shop.accounts SET balance -= 10 WHERE user = 'ada';\n      \
             UPDATE shop.accounts SET balance += 10 WHERE user = 'bob';\n    END IF\n  COMMIT TRANSACTION;",
        ],
        "CREATE_TABLE" => &[
            "CREATE TABLE shop.carts (user text, item text, quantity int, PRIMARY KEY (user, item));",
        ],
        "ALTER_TABLE" => &[
            "ALTER TABLE shop.carts ADD note text;",
            "ALTER TABLE shop.carts WITH default_time_to_live = 86400;",
        ],
        "CDC" => &["ALTER TABLE shop.carts WITH cdc = {'enabled': true, 'ttl': 604800};"],
        "CHECK" => {
            &["ALTER TABLE shop.carts ALTER quantity CHECK quantity > 0 AND quantity < 100;"]
        }
        "MASKED" => &["ALTER TABLE shop.carts ALTER note MASKED WITH mask_inner(0, 4);"],
        "CREATE_INDEX" => &["CREATE INDEX ON shop.carts (quantity) USING 'sai';"],
        "CREATE_TYPE" => &["CREATE TYPE shop.address (street text, city text);"],
        "GRANT" => &["GRANT SELECT ON KEYSPACE shop TO ada;"],
        "EXPLAIN" => &["EXPLAIN SELECT * FROM shop.carts WHERE user = 'ada';"],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn examples_are_valid_cql() {
        for example in crate::help::topics().flat_map(super::examples) {
            quorate_cql::parse_statement(example).unwrap();
        }
    }
}
