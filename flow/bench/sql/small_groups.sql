-- A few bytes for each key.
CREATE TABLE orders (k BIGINT, v BIGINT) WITH ({source});
CREATE TABLE results (k BIGINT, n BIGINT, total BIGINT, PRIMARY KEY (k) NOT ENFORCED) WITH ({upsert});
INSERT INTO results SELECT k, COUNT(*), SUM(v) FROM orders GROUP BY k;
