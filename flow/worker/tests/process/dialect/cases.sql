-- Queries that once gave another answer than PostgreSQL. They lead the recorded sample.
SELECT id, to_char(ts, 'YYYY-MM-DD') FROM t
SELECT i * 2147483647::int FROM t WHERE id = 1
SELECT 2.7::int, 2.5::int, 2.5::float8::int, 2^3, -2^2
SELECT 1.1 + 2.2, 1 / 3.0, 5.0 / 2, 'a' || 1 + 2
SELECT 1.0 / 0
SELECT percentile_cont(0.5) WITHIN GROUP (ORDER BY n) FROM t WHERE id <= 4
SELECT avg(i), avg(n), sum(b) / count(*), sum(i) / count(*) FROM t
SELECT sum(v) FROM (VALUES (9223372036854775807), (1)) AS u (v)
SELECT INTERVAL '1 day' < INTERVAL '25 hours', DATE '2024-01-31' + INTERVAL '1 hour'
SELECT round(2.5::float8), round(2.5), 0.1::float, 'abcdef'::varchar(3), (ARRAY[1, 2])[-1]
SELECT id, sum(f) OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND CURRENT ROW) FROM t
SELECT id, (id, i) < (4, 0), (id, i) IN ((1, 3), (4, 1)), lag(i, 1, 2.5) OVER (ORDER BY id) FROM t
SELECT id, to_hex(i), gcd(i, 10) / 4, rpad(s, -2, 'x') FROM t
SELECT id, coalesce(n, 0), greatest(n, 0), n / 3.0 / 7, (CASE WHEN p THEN n ELSE 1.5 END)::text FROM t
SELECT x::text, count(*) FROM (SELECT coalesce(nullif(n, 12345.67), 0) AS x FROM t WHERE id <> 6) u GROUP BY x
SELECT count(DISTINCT v), sum(DISTINCT v), sum(v), avg(v) FROM (VALUES (1.5), (1.50), (2)) u (v)
SELECT v, count(*), rank() OVER (ORDER BY v) FROM (VALUES (1.5), (1.50), (-2)) u (v) GROUP BY v
SELECT id FROM t WHERE coalesce(n, 0) IN (SELECT 0.0 UNION ALL SELECT 3.300)
SELECT count(*) FROM t JOIN t u ON coalesce(t.n, 0) = u.i / 1.0
SELECT v, count(*) FROM (VALUES (INTERVAL '1 day'), (INTERVAL '24 hours')) u (v) GROUP BY v
SELECT sqrt(2.0), ln(2.0), exp(1.0), log(100.0), log(0.99923, 4.5e20), 32.1 ^ (-9.8), power(-2.0, 3)
SELECT id, stddev(f) OVER w, var_pop(i) OVER w, corr(f, i) OVER w FROM t WINDOW w AS (ORDER BY id ROWS 1 PRECEDING)
SELECT stddev(n), variance(b), sum(r), regr_slope(i, f), percentile_cont(0.333) WITHIN GROUP (ORDER BY f DESC) FROM t
SELECT stddev(v), round(var_pop(v::float8)::numeric, 6) FROM (SELECT i AS v FROM t UNION ALL SELECT h FROM t) u
SELECT id, sum(i) OVER (ORDER BY ts RANGE BETWEEN INTERVAL '1 month' PRECEDING AND CURRENT ROW) FROM t
SELECT i FROM t INTERSECT SELECT b FROM t
SELECT d FROM t EXCEPT SELECT ts FROM t
SELECT id, i = ANY (ARRAY[1, NULL]), i > ANY (ARRAY[h, 2]), s = ANY ('{tea}'), (i, h) IS NOT NULL FROM t
SELECT array_remove(ARRAY[1, NULL], NULL), ARRAY[1, NULL] @> ARRAY[NULL::int], '{a,"NULL", d }'::text[]
SELECT regexp_match('a', '(a)|(b)'), regexp_replace('abc', 'a.*?', 'X'), regexp_replace('ab', 'ab|a', '')
SELECT regexp_replace('ab', 'a|ab', '')
SELECT '2024-03-01 10:00 PM'::timestamp, DATE '0044-03-15 BC', '2024-03-01 10:00:00.9999999Z'::timestamptz
SELECT INTERVAL '1', INTERVAL '1.5 weeks', INTERVAL '1:30.5', INTERVAL '1 2:03:04 ago'
SELECT generate_series(1::bigint, 2), -999999999999996.25::float8
SELECT typname, to_regtype('hstore') IS NULL, oid::regtype::text FROM pg_type WHERE oid IN (23, 1043)
SELECT current_setting('time' || 'zone'), current_setting('nope', true)
SET TIME ZONE 'Europe/Berlin'; SELECT id, ts::timestamptz + INTERVAL '1 day', date_trunc('day', ts::timestamptz), d::timestamptz::text FROM t
SET TIME ZONE 'Asia/Kolkata'; SELECT to_timestamp(0)::date, extract(hour FROM to_timestamp(0)), '2024-01-01'::timestamptz, to_timestamp('2024-03-01', 'YYYY-MM-DD')
SELECT -i AS i FROM t ORDER BY i + 0 LIMIT 1
SELECT p, sum(i) AS i FROM t GROUP BY p ORDER BY sum(i) * -1, p LIMIT 1
SELECT i FROM (SELECT i FROM t) a FULL JOIN (SELECT h AS i FROM t) b USING (i)
SELECT a.i, b.i FROM (SELECT i FROM t) a FULL JOIN (SELECT h AS i FROM t) b USING (i)
SELECT id FROM t WHERE n IN (SELECT f FROM t) OR f > ALL (SELECT n FROM t WHERE id < 3)
-- Queries that release 0.3.0 answered, and the forms around them.
SELECT i FROM t INTERSECT ALL SELECT h FROM t
SELECT p, s FROM t EXCEPT ALL SELECT p, s FROM t WHERE id > 6
SELECT * FROM (VALUES (1), (1), (1), (NULL), (NULL), (2)) a (x) INTERSECT ALL SELECT * FROM (VALUES (1), (1), (NULL), (3)) b (y)
SELECT * FROM (VALUES (1), (1), (1), (NULL), (NULL), (2)) a (x) EXCEPT ALL SELECT * FROM (VALUES (1), (NULL), (3)) b (y)
SELECT p FROM t EXCEPT ALL SELECT true EXCEPT ALL SELECT true INTERSECT ALL SELECT p FROM t
SELECT count(*) FROM (SELECT n * 0 FROM t EXCEPT ALL (SELECT 0 UNION ALL SELECT 0.0 / 3)) u
SELECT f * 0 FROM t WHERE id IN (1, 2) EXCEPT ALL SELECT -(0::float8)
SELECT DISTINCT f * 0, r * -0 FROM t WHERE id = 2
SELECT f * 0, count(*), max(i) FROM t WHERE id = 2 GROUP BY 1
SELECT id, s::char(5), s::char, CAST(i AS character(4)), s::char(5) || '|', concat(s::char(5), '|'), length(s::char(5)), octet_length(s::char(5)) FROM t
SELECT id, s::char(9) = 'tea ', s::char(9) = 'tea '::text, s::char(9) = 'tea '::varchar, s::char(4) LIKE 'tea', s::char(4) ~ 'a $', s::char(4) IN ('42', 'tea') FROM t
SELECT s::char(4), count(*), min(s::char(2)), string_agg(s::char(4), '|'), array_agg(s::char(4)) FROM t GROUP BY 1
SELECT count(DISTINCT x), string_agg(DISTINCT x, ',' ORDER BY x) FROM (VALUES ('a'::char(1)), ('a'::char(3)), ('b')) u (x)
SELECT id FROM t WHERE s::char(9) IN (SELECT s::char(3) FROM t) AND s::char(7) = ANY ('{tea,42}')
SELECT id, coalesce(s::char(4), 'x'), CASE WHEN p THEN s::char(4) ELSE s END, lag(s::char(4)) OVER (ORDER BY id), '42 '::char(5)::int FROM t
SELECT '{"a":  1e999, "a": [1.0]} '::json, JSON '"x"', NULL::json, '[1]'::json::text, ARRAY['{}'::json], coalesce(NULL::json, '1')
SELECT '{"a": 1,}'::json
SELECT id, s::json FROM t
SELECT decode('4A 6b', 'hex'), decode('dG Vh', 'BASE64'), decode('a\\b\001', 'escape'), encode('\x00ff5c', 'escape'), encode('te', 'base64')
SELECT encode(repeat('a', 57)::bytea, 'base64'), encode(repeat('a', 60)::bytea, 'base64'), length(decode('c3a9', 'hex')), decode('41', 'hex') = '\x41'
SELECT id, convert_from(decode(encode(s::bytea, 'base64'), 'base64'), 'UTF8') FROM t
SELECT decode('4', 'hex')
SELECT regexp_like('ab', 'a b # c', 'x'), regexp_replace('a b#', 'a [ ] b \#', 'X', 'x'), regexp_match('a b', '(a) \  (b)', 'x'), 'a b' ~ '(?x) a [ ]b'
SELECT regexp_replace(E'a\nb', '^.', 'X', 'gm'), regexp_like(E'a\nb', 'a.b', 'n'), regexp_like(E'a\nb', 'a[^x]b', 'p'), regexp_like(E'a\nb', '^b', 'w'), E'a\nb' ~ '(?m)a.b'
SELECT regexp_replace('abc', 'b*', 'X', 'g'), regexp_replace('abc', '(b)', '\\\1\q\2'), regexp_count('abab', 'A', 2, 'i'), regexp_instr('éabab', 'a(b)', 1, 2, 1, '', 1), regexp_instr('ab', 'b', 1, 1, 0, '', 1)
SELECT id, s ~ '^[[:print:]]+$', s ~ '^[[:graph:]]+$', s ~ '^[[:word:]]+$', s ~ '[^[:ascii:]]', s ~ '\x74', s SIMILAR TO '%#%' ESCAPE '#', regexp_like(s, 'T', chr(105)) FROM t
SELECT id, h AS v FROM (SELECT id, h, i AS v FROM t) u ORDER BY (v + 0), id
SELECT id, -v AS v FROM (SELECT id, i AS v FROM t) u JOIN (SELECT 1 AS one) w ON true ORDER BY (v + one), id
SELECT * FROM (SELECT id, -i AS i FROM t ORDER BY t.i, id LIMIT 3) u
SELECT date_trunc('year', d) AS d, count(*) FROM t GROUP BY date_trunc('year', d)
SELECT i + 1, count(*) FROM t z LEFT JOIN (SELECT h AS i FROM t) a USING (i) WHERE i > 0 GROUP BY i
SELECT * FROM (SELECT id, i FROM t) z LEFT JOIN (SELECT s, b AS i FROM t) a USING (i)
SELECT * FROM (SELECT i FROM t) a FULL JOIN (SELECT h AS i, s FROM t) b USING (i)
SELECT i, s FROM (SELECT i FROM t) a NATURAL RIGHT JOIN (SELECT h AS i, s FROM t) b WHERE i > 0
SELECT v, a.v AS x FROM (SELECT i AS v FROM t) a FULL JOIN (SELECT h AS v FROM t) b USING (v) ORDER BY (v * -1), x
SELECT 1e40 / 3, 1e-30 / 3, 1e100, 1e-89, 1e40 * 1e40, exp(100.0), exp(-100.0), power(10.0, 35), 1e300::float8::numeric, -9223372036854775808
SELECT id, (n / 3.0) * (n / 7.0) * (n / 9.0), coalesce(b::numeric(38, 0) * 1e25, 0.5), n::numeric(50, 40), n::numeric(5, -1) FROM t
SELECT x AS v FROM (VALUES (1 / 3.0), (-1e50), (0), (-0.33), (-1 / 3.0), (1e-60), (10), (-0.3)) u (x) ORDER BY v
SELECT count(*) FROM (SELECT i AS x FROM t UNION ALL SELECT n / 3 FROM t) u WHERE x > 1 AND coalesce(x, 0) IN (3, 100, 1.1)
SELECT id FROM t WHERE i IN (SELECT n / 1.1 FROM t) OR n / 2 > ALL (SELECT id FROM t)
SELECT ARRAY[1.5, 2] = ARRAY[1.50, 2.0], array_position(ARRAY[1.5, 2.25], 1.50), ARRAY[1.5] || 2.25, array_append(ARRAY[1 / 3.0], 1), ARRAY[1.55]::numeric(3, 1)[]
SELECT id, count(*) OVER (ORDER BY n / 2 RANGE 1 PRECEDING), count(*) OVER (ORDER BY coalesce(n, 0) RANGE 1.5 PRECEDING) FROM t
WITH RECURSIVE r (k, x) AS (SELECT 1, 1.0 UNION ALL SELECT k + 1, x * 1.05 FROM r WHERE k < 5) SELECT * FROM r
SELECT max(INTERVAL '25 hours' * i), min(INTERVAL '1 month' * h), greatest(INTERVAL '1 month', INTERVAL '40 days') FROM t
SELECT id, max(INTERVAL '25 hours' * i) OVER (ORDER BY id ROWS 1 PRECEDING), rank() OVER (ORDER BY INTERVAL '1 month' * h) FROM t
SELECT array_ndims(ARRAY[1]), array_ndims('{}'::int[]), array_dims(ARRAY[1, 2]), array_positions(ARRAY[1, 2, 1], 1), '{abc}'::varchar(2)[], repeat('a', 40000)::varchar(39999) = repeat('a', 39999)
SELECT id, ts AT TIME ZONE 'CET', ts AT TIME ZONE 'Japan', ts AT TIME ZONE 'EST', ts AT TIME ZONE '+02:00', date_trunc('millennium', ts), date_part('ms', ts), date_part('m', ts) FROM t
SELECT TIME '10:00' + DATE '2024-01-01', INTERVAL '1 hour' + TIME '10:00', date_trunc('hour', TIME '10:20'), date_trunc('week', TIMESTAMP '0044-03-15 BC'), make_time(1, 2, 3.5)
SET TIME ZONE 'Asia/Kolkata'; SELECT extract(timezone FROM to_timestamp(0)), extract(timezone_minute FROM to_timestamp(0))
SELECT * FROM (SELECT id, p, i FROM t) z NATURAL LEFT JOIN (SELECT h AS i, s, p FROM t) a
SELECT * FROM (SELECT id, i FROM t) z NATURAL FULL JOIN (SELECT s, b AS i FROM t) a WHERE i > 0
SELECT * FROM t JOIN (SELECT id, 1 AS o FROM t) u USING (id) JOIN (SELECT 1 AS o, 2 AS q) w USING (o) WHERE t.id = 1
SELECT id, f * 0 AS v, rank() OVER (ORDER BY f * 0), count(*) OVER (PARTITION BY f * 0) FROM t ORDER BY v, id
SELECT gcd(4.0, 6.00), lcm(-4.5, 6), lcm(0.0, 0), ARRAY[1] || NULL, '{1}' <@ ARRAY[1, 2], '2024-03-01T100000.5'::timestamp, '2024-07-01 10:00 CET'::timestamptz
SELECT x, count(*) FROM (VALUES (1.50), (1.5), (2), (2.0), (3 / 2.0), (NULL)) u (x) GROUP BY x
SELECT coalesce(n, 0) * 0, s::char(2), INTERVAL '1 day' * (id % 2), f * 0 + 1, count(*) FROM t WHERE id < 6 GROUP BY 1, 2, 3, 4
SELECT id, n / 3 IS DISTINCT FROM i, 0 IS NOT DISTINCT FROM n / 3, s::char(4) IS DISTINCT FROM 'tea' FROM t
SELECT ARRAY[h, i] AS v, ARRAY[i, 2] < ARRAY[3, h], greatest(ARRAY[i], ARRAY[1, 2], NULL), rank() OVER (ORDER BY ARRAY[n, 1]) FROM t ORDER BY v
SELECT min(ARRAY[h, i]), max(ARRAY[i, h]), max(ARRAY[s]), min(CASE WHEN p THEN '{}'::int[] END) FROM t
SELECT k FROM (SELECT i AS k FROM t) z JOIN (SELECT CASE WHEN p THEN 0.001 ELSE n END AS k FROM t) a USING (k)
SELECT * FROM (SELECT i AS k FROM t) z JOIN (SELECT n + 1 AS k FROM t) a USING (k)
SELECT k FROM (SELECT i AS k FROM t) z JOIN (SELECT n AS k FROM t) a USING (k)
SELECT k FROM (SELECT i AS k FROM t) z JOIN (SELECT n::numeric(9, 3) AS k FROM t) a USING (k)
SELECT k FROM (SELECT n AS k FROM t) z JOIN (SELECT n * 1.0 AS k FROM t) a USING (k)
SELECT k FROM (SELECT n + 0 AS k FROM t) z JOIN (SELECT n * 1.0 AS k FROM t) a USING (k)
SELECT * FROM (SELECT i AS k FROM t) z NATURAL JOIN (SELECT n / 1 AS k FROM t) a
SELECT k FROM (SELECT i AS k FROM t) z JOIN (SELECT CASE WHEN p THEN n ELSE n END AS k FROM t) a USING (k)
SELECT k FROM (SELECT i AS k FROM t) z JOIN (SELECT id::numeric(50, 40) AS k FROM t) a USING (k)
-- Formats of dates, units of intervals, and series.
SELECT to_date('-44-03-15', 'YYYY-MM-DD'), to_date('0000-03-01', 'YYYY-MM-DD'), to_date('-44 BC', 'YYYY BC'), to_date('03-15', 'MM-DD'), to_timestamp('-1-01-02 03', 'YYYY-MM-DD HH24')
SELECT to_date('20240301', 'YYYYMMDD'), to_date(' 2024/ 3.1 x', 'YYYY-MM-DD'), to_date('69', 'YY'), to_date('70', 'YY'), to_date('1 march 2024', 'DD Month YYYY'), to_date('2024 -3', 'YYYY-MM')
SELECT to_timestamp('2024-03-01T12:05:06.7 am', 'YYYY-MM-DD"T"HH12:MI:SS.MS AM'), to_timestamp('Fri 01 Mar 24 1 PM', 'Dy DD Mon YY HH PM')
SELECT to_timestamp('2024-03-01 10:00:60', 'YYYY-MM-DD HH24:MI:SS')
SELECT to_date('2023-02-29', 'YYYY-MM-DD')
SELECT extract(year FROM x), extract(century FROM x), extract(decade FROM x), extract(millennium FROM x), extract(isoyear FROM x), date_trunc('century', x::timestamp), date_trunc('decade', x::timestamp) FROM (VALUES (DATE '0044-03-15 BC'), (DATE '0001-01-01 BC'), (DATE '0101-06-01 BC'), (DATE '0001-06-01')) u (x)
SELECT INTERVAL '1' WEEK
SELECT id, ts + INTERVAL '2' DAYS FROM t
SELECT INTERVAL '1.5' HOUR, INTERVAL '1.9' YEAR, INTERVAL '1 day 2 hours' DAY, INTERVAL '1:30' MINUTE, INTERVAL '1.1234567' SECOND, INTERVAL '14 months' YEAR
SELECT generate_series(1, 3), generate_series(1::bigint, 2), generate_series(0.5, 2)
SELECT * FROM generate_series(1 + 1, 2 * 2) a, generate_series(1, 2::bigint) b, generate_series(1, 2, 0.5) c, GENERATE_SERIES(3, 2, -1)
SELECT g FROM generate_series(2147483646, 2147483647) g
SELECT g FROM generate_series(1, NULL) g
SELECT g FROM generate_series(1, (SELECT max(id) FROM t)) g
SELECT g FROM generate_series(1, (SELECT max(id) FROM t WHERE id < 0)) g
SELECT id, generate_series(1, nullif(i, 100)) FROM t
SELECT * FROM generate_series(DATE '2024-01-31', TIMESTAMP '2024-04-01', '1 month') g
SET TIME ZONE 'Europe/Berlin'; SELECT * FROM generate_series(DATE '2024-03-30', '2024-04-01', '1 day') g
SELECT count(*), sum(g) FROM generate_series(1, 20000) g
-- One value and several candidates.
SELECT id, r IN (0.1, 2.5), r NOT IN (0.1, 7), r IN (0.1), r IN (0.1, n), r IN (0.1, 2, f), r IN ('0.1', f), r IN (0.1, NULL), r IN (0.1, 1::float8), n IN (0.2::real, 3.3) FROM t
SELECT id, r = ANY (ARRAY[0.1, 2]), r = ANY ('{0.1}'), CASE r WHEN 0.1 THEN 1 WHEN '0.1' THEN 2 END, nullif(r, 0.1), nullif('0.1', r), r BETWEEN 0 AND '0.1', r BETWEEN 0 AND 0.1, array_remove(ARRAY[r], 0.1) FROM t
SELECT id, d IN ('2024-03-01 10:00', ts), d BETWEEN '2024-03-01 10:00' AND ts FROM t
SELECT id, x IN (9007199254740993, f), x NOT BETWEEN f AND 9007199254740991.9, CASE x WHEN 9007199254740993 THEN 1 WHEN f THEN 2 END FROM (SELECT id, f, 9007199254740991 + id AS x FROM t) z
-- Distinct values are sorted, and each group shows its own.
SELECT array_agg(DISTINCT i), string_agg(DISTINCT s, ','), array_agg(DISTINCT ts ORDER BY ts DESC), array_agg(DISTINCT n / 3 ORDER BY n / 3 NULLS FIRST), (array_agg(DISTINCT h))[5], array_agg(DISTINCT s::char(3)) FROM t
SELECT p, string_agg(DISTINCT s, NULL ORDER BY s DESC) FILTER (WHERE id = 5 OR NOT p), array_agg(DISTINCT i) FILTER (WHERE id > 6), array_agg(id ORDER BY id DESC) FROM (SELECT * FROM t ORDER BY id DESC) z GROUP BY p
SELECT cardinality(array_agg(DISTINCT x)), array_agg(DISTINCT x) FILTER (WHERE x::text <> '24:00:00') FROM (VALUES (INTERVAL '1 day'), (INTERVAL '25 hours'), (INTERVAL '24 hours'), (INTERVAL '1 hour')) v (x)
SELECT (array_agg(i))[1] FROM (SELECT * FROM t ORDER BY id DESC) z
SELECT array_agg(DISTINCT -f) FROM t
SELECT k, array_agg(DISTINCT x), sum(DISTINCT x) FROM (VALUES (1, 1.5), (2, 1.50), (2, 1.50)) v (k, x) GROUP BY k
SELECT k, x, grouping(x), count(*) FROM (VALUES (1, 1.5), (2, 1.50), (2, NULL)) v (k, x) GROUP BY ROLLUP (k, x)
SELECT x, p, count(*) FROM (SELECT -f AS x, p FROM t) z GROUP BY CUBE (x, p)
-- The side that a shared column shows.
WITH a AS (SELECT n + 1 AS k FROM t) SELECT k, a.* FROM (SELECT i AS k FROM t) z JOIN a USING (k)
WITH a (k) AS (SELECT sum(n) FROM t GROUP BY id) SELECT * FROM (SELECT i AS k FROM t) z NATURAL JOIN (SELECT * FROM a) b
WITH z AS (SELECT n + 0 AS k FROM t) SELECT k, count(*) FROM z JOIN (SELECT n / 1 AS k FROM t) a USING (k) GROUP BY k
SELECT k FROM (SELECT i AS k FROM t) z JOIN (VALUES (3.00)) a (k) USING (k) JOIN (SELECT 3.0 AS k) b USING (k)
SELECT k FROM (SELECT i AS k FROM t) z JOIN (SELECT n AS k FROM t UNION ALL SELECT 3.0) a USING (k)
SELECT i FROM ((SELECT i FROM t) a FULL JOIN (SELECT h AS i FROM t) b USING (i))
SELECT * FROM ((SELECT id, i FROM t) a RIGHT JOIN (SELECT h AS i FROM t) b USING (i)) z
-- An alias in another case.
SELECT -v AS V FROM (SELECT id AS v FROM t) z ORDER BY v
SELECT -id AS ID FROM t ORDER BY ID + 0 LIMIT 2
SELECT -id AS "ID" FROM t ORDER BY ID LIMIT 2
SELECT id % 2 AS ID, count(*) FROM t GROUP BY ID
SELECT DISTINCT ON (id) id % 2 AS ID FROM t
SELECT s FROM t NATURAL JOIN (SELECT 1 AS ID) z
SELECT id FROM t WHERE id IN (SELECT id FROM (SELECT 1 AS ID) z)
-- Functions that Flink has under the same name.
SELECT id, regexp_substr(s, '[[:alpha:]]+'), regexp_substr(s, '\w(\w)'), regexp_substr(s, '\yT.'), regexp_substr(s, '(?<=t)e') FROM t
SELECT id, sha224(s::bytea), length(sha256(convert_to(s, 'UTF8'))), sha384('\x00ff')::text, encode(sha512(s::bytea), 'base64') FROM t
SELECT sha256('abc'), encode(sha256('abc'), 'hex'), regexp_substr('a1', '\ya'), 2.5::int
SELECT id, sha224(s::bytea), round(n / 3, 12), n / 3 = 1.1 FROM t
SELECT round(avg(n * x), 10) FROM (SELECT n, ARRAY[1, 2] AS l FROM t) z, unnest(l) AS u (x)
-- Rows with NULLs, and a negative zero.
SELECT id, ROW(i, s) IS NULL, ((i, s)) IS NOT NULL, ((i, i), i) IS NULL, (NULL, i) IS NULL, ROW(i, id) = ROW(i, id), ((i, 1), id) = ((i, 1), id), (i, id) BETWEEN (0, 0) AND (5, 5), (i, id) NOT BETWEEN (0, 0) AND (5, 5) FROM t
SELECT t.id, x IS NULL, x IS NOT NULL, y IS NULL, x < y, x = x FROM t LEFT JOIN (SELECT id, (id, i) AS x, (i, i) AS y FROM t) z ON z.id = t.id + 1
SELECT id FROM t ORDER BY (p, i, id) DESC LIMIT 3
SELECT id, CASE -f WHEN 0 THEN 1 END, CASE -r WHEN 0::real THEN 1 END FROM t
