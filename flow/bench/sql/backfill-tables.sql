-- Tables in the proportions of TPC-H, with {rows} lines, and as many sales.
CREATE FUNCTION pick(n int) RETURNS int LANGUAGE sql AS 'SELECT floor(random() * n)::int';
SELECT setseed(0);
CREATE TABLE sale (id int PRIMARY KEY, buyer int, total numeric(12, 2));
INSERT INTO sale SELECT i, pick({rows} / 8), pick(10000000) / 100.0 FROM generate_series(1, {rows}) i;
CREATE TABLE nation (n_key int PRIMARY KEY, n_name text, n_region int);
INSERT INTO nation SELECT i, 'nation ' || i, i % 5 FROM generate_series(0, 24) i;
CREATE TABLE supplier (s_key int PRIMARY KEY, s_nation int, s_balance numeric(12, 2));
INSERT INTO supplier SELECT i, i % 25, pick(10000) FROM generate_series(0, {rows} / 600 - 1) i;
CREATE TABLE customer (c_key int PRIMARY KEY, c_nation int, c_segment int, c_balance numeric(12, 2));
INSERT INTO customer SELECT i, pick(25), pick(5), pick(1000000) / 100.0 FROM generate_series(0, {rows} / 40 - 1) i;
CREATE TABLE part (p_key int PRIMARY KEY, p_brand int, p_size int, p_type text);
INSERT INTO part SELECT i, pick(25), pick(50), 'type ' || pick(30) FROM generate_series(0, {rows} / 30 - 1) i;
CREATE TABLE supply (ps_part int, ps_supplier int, ps_stock int, ps_cost numeric(12, 2), PRIMARY KEY (ps_part, ps_supplier));
INSERT INTO supply SELECT p_key, (p_key + i) % ({rows} / 600), pick(1000), pick(1000) FROM part, generate_series(0, 3) i;
CREATE TABLE orders (o_key int PRIMARY KEY, o_customer int, o_date date, o_priority int);
INSERT INTO orders SELECT i, pick({rows} / 60), DATE '1992-01-01' + pick(2400), pick(5) FROM generate_series(0, {rows} / 4 - 1) i;
CREATE TABLE line (
  l_key int PRIMARY KEY, l_order int, l_part int, l_supplier int, l_quantity numeric(12, 2), l_price numeric(12, 2),
  l_discount numeric(4, 2), l_flag int, l_shipped date, l_is_late boolean
);
INSERT INTO line
SELECT i, i / 4, p, (p + pick(4)) % ({rows} / 600), 1 + pick(50), pick(10000000) / 100.0, pick(11) / 100.0, pick(3), DATE '1992-01-01' + pick(2500), pick(2) = 0
FROM (SELECT i, pick({rows} / 30) AS p FROM generate_series(0, {rows} - 1) i) parts;
CREATE INDEX ON line (l_part);
CREATE INDEX ON line (l_order);
ANALYZE;
