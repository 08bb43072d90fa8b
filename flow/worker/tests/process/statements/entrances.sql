CREATE TABLE stock (id INT PRIMARY KEY, item TEXT NOT NULL, n INT, price NUMERIC(8, 2), sold DATE, at TIMESTAMP(3));
CREATE TABLE payments (shop TEXT, cents INT);
INSERT INTO stock VALUES (1, 'tea', 5, 2.5, '2025-01-31', NULL), (2, 'it''s', NULL, 0.1, NULL, NULL), (3, 'jam', 7, 4, NULL, NULL), (4, 'oil', 1, 9, NULL, NULL);
INSERT INTO payments VALUES ('tea', 450), ('jam', 300), ('tea', 250);
CREATE VIEW priced AS SELECT *, n * price AS worth FROM stock WHERE price > 1;
CREATE VIEW counted (what) AS WITH counted AS (SELECT item FROM priced) SELECT item, count(*) FROM counted GROUP BY 1;
CREATE MATERIALIZED VIEW worth AS SELECT count(*) AS items, sum(worth) AS total FROM priced;
SELECT what, count, total FROM counted, worth ORDER BY 1

UPDATE stock SET n = n * 1.5, price = price / 3 + 1, sold = sold + 1, at = '2025-02-01 10:00:00' WHERE id IN (1, 2);
UPDATE public.stock s SET (n, item) = (s.n + 1, upper(item)) FROM payments p WHERE p.shop = s.item;
DELETE FROM stock WHERE n = (SELECT min(n) FROM stock);
DELETE FROM stock WHERE false;
SELECT * FROM stock ORDER BY id

SELECT * FROM worth

ALTER TABLE stock ADD COLUMN note TEXT, ADD IF NOT EXISTS n INT, ADD tags TEXT[];
ALTER TABLE payments ADD tip INT;
INSERT INTO stock (id, item, n, price, note) VALUES (5, 'nut', 2, 3, 'new');
INSERT INTO payments VALUES ('JAM', 1, 2);
UPDATE stock SET note = item || '''''a\''b' || - -id, tags = ARRAY['a', item], sold = DEFAULT WHERE note IS NULL;
DELETE FROM stock USING payments WHERE shop = item AND tip > 0;
SELECT id, note, tags[2], sold FROM stock ORDER BY id

WITH stock AS (SELECT 1 AS one) SELECT * FROM priced, stock ORDER BY id

SELECT * FROM worth

CREATE VIEW dearest AS SELECT item FROM stock ORDER BY price DESC, id;
WITH Stock AS (SELECT * FROM dearest LIMIT 1) SELECT * FROM stock

CREATE MATERIALIZED VIEW top AS WITH Stock AS (SELECT * FROM dearest LIMIT 1) SELECT item, item ISNULL AS unnamed FROM stock;
SELECT item FROM top WHERE NOT unnamed

CREATE MATERIALIZED VIEW mean AS SELECT avg(n) AS n, sum(n::bigint) AS total FROM generate_series(1, 2) n;
SELECT round(n, 1), total, round(total / 2, 1) AS half FROM mean WHERE total IN (3, 5, 7, 9) AND total > 2 AND total / 2 > 1 ORDER BY total LIMIT 1

DROP MATERIALIZED VIEW mean;
DROP MATERIALIZED VIEW top;
DROP VIEW dearest;
SELECT count(p.shop) FROM stock LEFT JOIN payments p ON shop = item

SELECT count(p.*) FROM stock LEFT JOIN payments p ON shop = item
-- error: rather than of a column of that table

SELECT n ISNULL FROM stock
-- error: rather than IS NULL

UPDATE stock SET n = 1 / (id - 5)
-- error: division by zero

UPDATE stock SET item = nullif(item, 'nut')
-- error: column `item` is NOT NULL

UPDATE stock SET id = id + 10
-- error: UPDATE of the key column `id` is not supported

CREATE OR REPLACE VIEW counted AS SELECT item AS what, n::bigint AS count FROM priced;
SELECT * FROM counted ORDER BY 2

SELECT 'm', matviewname FROM pg_matviews UNION ALL SELECT 'v', viewname FROM pg_views WHERE schemaname = 'public'
UNION ALL SELECT 't', tablename FROM pg_tables WHERE schemaname = 'public' ORDER BY 2

SET TIME ZONE 'Asia/Tokyo';
UPDATE stock SET at = TIMESTAMPTZ '2025-01-01 20:00:00+00';
SELECT at, '{"a":[7]}'::json #>> '{a,0}' FROM stock WHERE id = 1;

CREATE TABLE parts (code CHAR(4) PRIMARY KEY, kind CHAR(3), cost NUMERIC, rate NUMERIC(38, 18), fee NUMERIC(5, 2));
INSERT INTO parts VALUES ('a', 'é', 9.99, 1.5, 2.5), ('bc  ', 'xy   ', 20, NULL, NULL), ('d', NULL, 0.125, 2, 1);
UPDATE parts SET kind = 'z', code = code WHERE code = 'd ';
SELECT code, kind, length(kind), kind || '!' AS a, cost, cost * 3 AS b, rate, rate::text AS c, coalesce(fee, 0) AS d,
  interval '90 minutes' AS e FROM parts WHERE kind IN ('é ', 'xy', 'z') ORDER BY code

SELECT sum(cost) AS a, min(cost) AS b, (SELECT cost FROM parts WHERE code = 'bc') AS c FROM parts

SELECT sum(cost) AS a FROM parts /*+ OPTIONS('scan.bounded.mode' = 'latest-offset') */

INSERT INTO parts (code) VALUES ('abcde')
-- error: too long for column `code`

DROP TABLE parts

SHOW TABLES
-- rows: public|counted;public|payments;public|priced;public|stock;worth|worth

SHOW CREATE MATERIALIZED VIEW worth
-- rows: CREATE MATERIALIZED VIEW worth AS SELECT count(*) AS items, sum(worth) AS total FROM priced

SELECT *, _offset FROM payments WHERE _timestamp > '2020-01-01' AND _offset > 1
-- rows: tea|250||2;JAM|1|2|3

SELECT count(*) AS n FROM TUMBLE(TABLE payments, DESCRIPTOR(_timestamp), INTERVAL '99' DAY) WHERE tip = 2 GROUP BY window_start, window_end
-- rows: 1

SELECT *, _offset FROM payments /*+ OPTIONS('scan.startup.mode' = 'specific-offsets', 'scan.startup.specific-offsets' = 'partition:0,offset:3') */
-- rows: JAM|1|2|3

CREATE TEMPORARY VIEW few AS SELECT id FROM priced;
SELECT max(id) FROM few

SELECT * FROM payments /*+ OPTIONS('scan.startup.mod' = 'latest-offset') */
-- error: did you mean 'scan.startup.mode'

INSERT INTO stock (id, item, sold) VALUES (9, 'x', '31 Jan 2025')
-- error: is not a valid DATE

DELETE FROM payments
-- error: it needs a table with a PRIMARY KEY

UPDATE worth SET items = 0
-- error: UPDATE is not supported for `worth`, which is the result of a job

INSERT INTO priced VALUES (1)
-- error: it is a view

DELETE FROM stock RETURNING id
-- error: RETURNING is not supported

ALTER TABLE stock ADD Note TEXT
-- error: of `stock` exists

ALTER TABLE stock DROP COLUMN note
-- error: ALTER TABLE … DROP is not supported

CREATE INDEX ON stock (n)
-- error: CREATE INDEX is not supported

TRUNCATE stock
-- error: TRUNCATE is not supported

SHOW DATABASES
-- error: SHOW DATABASES is not supported

CREATE OR REPLACE VIEW priced AS SELECT * FROM counted
-- error: and so itself

CREATE OR REPLACE VIEW priced AS SELECT *, price AS worth FROM stock
-- error: job 'worth' reads view `priced`

DROP TABLE stock
-- error: view `priced` reads `stock`

CREATE MATERIALIZED VIEW counted AS SELECT shop FROM payments
-- error: view `counted` exists

DROP TABLE counted
-- error: use DROP VIEW

DROP VIEW counted;
DROP VIEW IF EXISTS counted;
DROP TABLE stock CASCADE;
DROP TABLE payments;
SELECT count(*) FROM information_schema.tables WHERE table_schema IN ('public', 'topics')
