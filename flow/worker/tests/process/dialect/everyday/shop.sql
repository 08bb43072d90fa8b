-- setup
CREATE EXTENSION citext;
CREATE TYPE urgency AS ENUM ('low', 'medium', 'high');
CREATE TABLE orders (
  id int PRIMARY KEY, who text, price numeric, quantity int, fee numeric(8, 2), weight float8, paid boolean,
  made timestamptz, sent timestamptz, due date, doc jsonb, tags text[], level urgency);
INSERT INTO orders VALUES
  (1, 'ann', 9.99, 2, 1.50, 0, true, '2024-03-01 10:00:05.25', '2024-03-02 12:30', '2024-03-31', '{"via": "web", "n": 1.0, "a": [1, {"b": 2}]}', '{x,y}', 'low'),
  (2, 'ann', 20, 1, NULL, '-0', false, '2024-03-02 23:30', NULL, '2024-02-29', '{"via": "web", "n": 1.00, "a": [1, {"b": 2}]}', '{y}', 'high'),
  (3, 'Bob', 0.125, 0, 0.25, 2.5, true, now() - interval '2 days', now() - interval '1 hour', current_date + 5, '{"via": "app", "n": 3}', '{}', 'medium'),
  (4, 'Bob', 7, 5, 3.00, 1e3, NULL, '2024-03-02 23:30', '2024-04-15', '2024-03-02', '[]', '{z,NULL}', 'low'),
  (5, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
CREATE TABLE people (name text PRIMARY KEY, city text, codes char(3)[], waits interval[], mail citext, closes time);
INSERT INTO people VALUES ('ann', 'Oslo', '{a,bc}', '{1 day,24 hours}', 'A@x', '24:00'), ('Bob', 'São Paulo', '{a}', '{9 hours,100 hours}', 'a@X', '09:30:00.000250'), ('cy', NULL, NULL, NULL, NULL, NULL);

-- queries
SELECT id, price * quantity AS a, price - fee AS b, round(price / 3, 4) AS c, quantity ^ 2 AS d, quantity & 3 AS e, quantity >> 1 AS f, sqrt(fee) AS g, trunc(price, 1) AS h FROM orders WHERE quantity>-2;
SELECT id, doc ->> 'via' AS a, doc -> 'a' -> 1 AS b, doc #>> '{a,1,b}' AS c, (doc ->> 'n')::numeric + 1 AS d, doc::text::json ->> 'via' || '!' AS e FROM orders;
SELECT count(*), count(DISTINCT doc -> 'n') AS a, count(DISTINCT weight) AS b, bool_or(doc = '{"n":3.0,"via":"app"}') FROM orders GROUP BY doc;
SELECT a.id, b.id AS other FROM orders a JOIN orders b ON a.doc = b.doc;
SELECT id, made AT TIME ZONE 'Europe/Paris' AS a, sent - made AS b, due + 30 AS c, to_char(made, 'YYYY-MM Dy') AS d, date_trunc('week', due) AS e, extract(epoch FROM sent - made) / 60 AS f FROM orders;
SELECT id, date_bin('15 minutes', made, TIMESTAMPTZ '2001-01-01') AS a, made + quantity * interval '1 day 2 hours' AS b, made::time > '10:00:05' AS c, made > '2024-03-01T12:00:00+03' AS d, coalesce(due, '2000-01-01') AS e FROM orders;
SELECT name, md5(name) AS a, initcap(name) AS b, city ~* '^s' AS c, regexp_replace(city, '[aeo]', '*', 'g') AS d, lpad(name, 5, '.') AS e, split_part(city, ' ', -1) AS f, substring(city FOR 2) AS g, trim(name, 'a') AS h, format('%s/%s', name, city) AS i, name SIMILAR TO '(a|c)%' AS j FROM people;
SELECT id, '$' || coalesce(fee, 0) AS a, (fee / 3)::text AS b, concat(paid, made, weight) AS c, 'n' || quantity + 1 AS d, CASE WHEN quantity <> 0 THEN 10 / quantity ELSE 0.5 END::text AS e FROM orders;
SELECT id, 'y' = ANY (tags) AS a, array_length(tags, 1) AS b, tags[1:1] AS c, tags @> '{y}' AS d, array_to_string(tags, '+') AS e, id = ANY ('{1,3}'::int[]) AS f FROM orders;
SELECT tag, count(*) FROM (SELECT unnest(tags) AS tag FROM orders) t GROUP BY tag;
SELECT name, codes[1] = 'a' AS a, 'bc' = ANY (codes) AS b, waits[1] < waits[2] AS c, waits[1] = waits[2] AS d FROM people;
SELECT max(w), count(DISTINCT w) FROM (SELECT unnest(waits) AS w FROM people) x;
SELECT max(l), (SELECT count(DISTINCT m) FROM (SELECT unnest(array_agg(mail)) AS m FROM people) y) AS n FROM (SELECT unnest(array_agg(level)) AS l FROM orders) x;
SELECT who FROM orders GROUP BY who, who;
SELECT id, (who, fee) IS NOT NULL AS a, NOT (who, fee) IS NULL AS b, (level, doc) IS NULL AS c, (fee / 10)::real IN (0.15, 0.3) AS d, lag(quantity, 1, 0.5) OVER (ORDER BY id) AS e, CASE (who, fee) WHEN (who, fee) THEN 1 END AS f FROM orders;
SELECT count(*) FROM (SELECT price::real FROM orders UNION SELECT price FROM orders) x;
SELECT -id AS ID FROM orders ORDER BY id LIMIT 2;
SELECT id % 2 AS ID, count(*) FROM orders NATURAL JOIN (SELECT 'Bob' AS WHO) w GROUP BY ID;
SELECT -id AS ID, x IS NULL AS a, x IS NOT NULL AS b FROM (SELECT id, (who, fee) AS x FROM orders) o ORDER BY -ID LIMIT 4;
SELECT id / 2 AS a, w IN ('NaN', 1) AS b, w > ALL (SELECT id FROM orders) AS c FROM orders JOIN (SELECT fee AS id, weight + 'NaN' AS w FROM orders) x USING (id);
SELECT DISTINCT ON (who) WHO, id, price FROM orders ORDER BY who, made DESC, id;
SELECT DISTINCT upper(o.who) FROM orders o ORDER BY upper(o.who) OFFSET 1;
SELECT who, string_agg(id::text, ',' ORDER BY made DESC, id) AS a, array_agg(quantity ORDER BY level, id) FILTER (WHERE id > 1) AS b FROM orders GROUP BY who;
SELECT who, string_agg(DISTINCT doc ->> 'via', '|' ORDER BY doc ->> 'via') AS c, bool_and(paid), bit_or(quantity) FROM orders GROUP BY who;
SELECT stddev(quantity) AS a, var_pop(fee) AS b, stddev_pop(weight) AS c, corr(quantity, weight), percentile_cont(0.25) WITHIN GROUP (ORDER BY fee DESC), avg(sent - made), sum(made - sent), max(sent - made) FROM orders;
SELECT to_char(made, 'YYYY-MM') AS month, round(avg(fee), 1)::text AS a FROM orders GROUP BY ROLLUP (month);
SELECT id, first_value(fee) OVER w AS a, last_value(fee) OVER w AS b, nth_value(id, 2) OVER w AS c, string_agg(who, '') OVER w AS d, stddev(id) OVER w AS e FROM orders WINDOW w AS (PARTITION BY who ORDER BY id DESC);
SELECT id, ntile(3) OVER (ORDER BY id) AS a, ntile(9) OVER (ORDER BY id) AS b, percent_rank() OVER (ORDER BY who) AS c, cume_dist() OVER (ORDER BY who) AS d FROM orders;
SELECT id, sum(quantity) OVER (ORDER BY made RANGE interval '2 days' PRECEDING) AS a, count(*) OVER (PARTITION BY who ORDER BY quantity DESC RANGE BETWEEN 1 FOLLOWING AND 3 FOLLOWING) AS b FROM orders;
SELECT id, avg(fee) OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) AS a, array_agg(id) OVER (ORDER BY id DESC ROWS BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) AS b FROM orders;
SELECT city, count(*) FROM orders JOIN people ON name = who WHERE made > now() - interval '7 days' GROUP BY city;
SELECT count(*) FILTER (WHERE now() - made < interval '3 days') AS a, sum(CASE WHEN due BETWEEN current_date AND current_date + 30 OR paid THEN 1 END) AS b FROM orders;
SELECT day::date, count(id) FROM generate_series(TIMESTAMP '2024-03-01', '2024-03-04', interval '1 day') AS day LEFT JOIN orders ON made::date = day::date GROUP BY 1;
SELECT name, latest.id FROM people LEFT JOIN LATERAL (SELECT id FROM orders WHERE who = name ORDER BY made DESC, id LIMIT 1) latest ON true;
SELECT id, (SELECT city FROM people WHERE name = who) AS a, (SELECT p.fee FROM orders p WHERE p.who = o.who ORDER BY p.id LIMIT 1 OFFSET 1) AS b FROM orders o;
SELECT who, NULL AS a, count(*) FILTER (WHERE fee > (SELECT avg(fee) FROM orders)) FROM orders GROUP BY 1;
SELECT id, name, (quantity, fee) < (2, 2) AS a FROM orders LEFT JOIN people ON who = name AND id > (SELECT min(id) FROM orders) JOIN (VALUES (1), (2), (3)) v ON id = column1;
SELECT id, trim_scale(price)::text AS a, '$' || round(price * quantity, 2) AS b, price::numeric(8, 1)::text AS c, concat(ceil(price), trim_scale(paid_fee)) AS d FROM (SELECT *, coalesce(fee, 0) AS paid_fee FROM orders) o;
SELECT t, t > '9:00' AS a, t + interval '15 hours' AS b, extract(microseconds FROM t) AS c, count(*) FROM (SELECT (made + interval '0.000123 seconds')::time AS t FROM orders) o GROUP BY t;
SELECT name, closes, closes < '9:45' AS a, closes - TIME '00:00' AS b, coalesce(closes, '8:00') AS c, min(closes) OVER () AS d, TIME '01:02:03.000004' AS e FROM people;
SELECT made::time AS t FROM orders UNION SELECT '23:30' UNION SELECT TIME '10:00:05.25';
SELECT DISTINCT ON (1) upper(who) AS who, id FROM orders ORDER BY 1, 2 DESC;
SELECT DISTINCT ON (2, quantity) quantity % 2 AS quantity, paid FROM orders;
SELECT * FROM (SELECT id FROM orders ORDER BY fee, id DESC) o WHERE id <> 2 LIMIT 2;
WITH busy AS (SELECT who FROM orders GROUP BY who ORDER BY sum(quantity) DESC, who), named AS (SELECT * FROM busy WHERE who <> '') SELECT * FROM named LIMIT 1;
(SELECT id FROM orders ORDER BY level DESC, id DESC) LIMIT 2;
SELECT who, string_agg(id::text, ',') AS a, array_agg(quantity) AS b FROM (SELECT * FROM orders ORDER BY id DESC) o GROUP BY who;
SELECT id, row_number() OVER () AS a, lag(id) OVER () AS b FROM (SELECT id FROM orders ORDER BY fee, id DESC) o;
SELECT DISTINCT ON (who) who, id FROM (SELECT * FROM orders ORDER BY who, id DESC) o;
SELECT who, count(*), sum(fee) FILTER (WHERE paid) FROM orders WHERE id IN (1, 4) GROUP BY ROLLUP (who);
SELECT who, paid, count(*) FROM orders GROUP BY who, ROLLUP (who, paid);
SELECT a.name, b.city, id FROM people a, people b RIGHT JOIN orders ON b.name = who;
SELECT a.name, b.city FROM people a, people b JOIN people c USING (name);
WITH Paid AS (SELECT id FROM orders WHERE paid) SELECT id, id NOTNULL FROM paid;
SELECT id, round(2.5e0 * id) AS a, CASE WHEN paid THEN id / 1e3 END AS b, weight < 1e-30 AS c, encode(sha256(who::bytea), 'base64') AS d FROM orders;
SELECT id, 7 / nullif(quantity, 0.0) AS a, nullif(quantity, weight) / 4 AS b, price::real::numeric(12, 8) AS c, coalesce(due, made, '2020-01-01 10:00+03') AS d, concat(nullif(who::char(5), who || 'x'), '!') AS e, nullif('2024-01-01 03:00+03', made::timestamp) AS f FROM orders;
SELECT id, age(sent, made) AS a, age(made, due) AS b, age(due, '2000-01-31') AS c, extract(year FROM age(TIMESTAMP '2025-02-28', due)) AS d FROM orders;
SELECT pi, pi.id FROM (SELECT id, quantity AS pi FROM orders) pi;
SELECT DISTINCT ON (made) made::date FROM (SELECT TIMESTAMP '2024-01-01' + id * interval '1 hour' AS made FROM orders) o;
SELECT x.*, quantity::text FROM (SELECT id * 4 AS quantity FROM orders) o, (SELECT 1 AS one) x ORDER BY (quantity) LIMIT 2;
SELECT CASE WHEN id = 2 THEN 9 ELSE id END FROM orders ORDER BY id LIMIT 2;
SELECT upper(who) AS who, paid, array_agg(id ORDER BY 1, id DESC) FROM orders GROUP BY ROLLUP (1, 2);
SELECT id, array_agg(id) OVER (ORDER BY id) AS a, string_agg(who, '') OVER (ORDER BY id DESC) AS b, array_agg(id) OVER (ORDER BY level, id) AS c FROM orders;
SELECT id, first_value(id) OVER () AS a, array_agg(id) OVER () AS b FROM (SELECT id FROM orders ORDER BY id DESC) o;
SELECT id, count(*) OVER (ORDER BY fee RANGE 1.249 PRECEDING) AS a, count(*) OVER (ORDER BY due RANGE BETWEEN '60 hours' PRECEDING AND '12 hours' PRECEDING) AS b FROM orders;
SELECT sum(g) / 4 FROM (SELECT grouping(who) AS g FROM orders GROUP BY ROLLUP (who)) o;
-- refused: with CASE
SELECT lag(id, -1) OVER (ORDER BY id) FROM orders;
-- refused: in the query that reads the view
SELECT id, age(due) FROM orders WHERE id = 5;
-- refused: use round
SELECT sum(f)::text FROM (SELECT coalesce(fee, 0) FROM orders) o (f) GROUP BY f;
-- refused: use round
SELECT f || '' FROM (SELECT fee AS f FROM orders UNION ALL SELECT 1) o;
-- refused: in the query that reads the view
SELECT id, current_date - due FROM orders WHERE id = 5;
-- refused: in the query that reads the view
SELECT id FROM orders WHERE random() < 2;
-- refused: use round
SELECT avg(fee)::text FROM orders;

-- changes
UPDATE orders SET made = now() - interval '1 day', weight = 1e20, fee = 8, who = 'cy', tags = '{y,y}' WHERE id = 1;
UPDATE orders SET made = '2024-03-03', doc = '{"via": "fax"}', paid = false WHERE id = 3;
INSERT INTO orders SELECT 6, who, price, quantity, fee, weight, paid, made, sent, due, doc, tags, level FROM orders WHERE id = 4;
UPDATE people SET city = 'Rome' WHERE name = 'cy';
-- changes
DELETE FROM orders WHERE id IN (1, 4);
DELETE FROM people WHERE name = 'ann';
