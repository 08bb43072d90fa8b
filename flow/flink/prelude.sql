CREATE TABLE orders (
  id INT, customer STRING, product STRING, quantity INT, price DECIMAL(10, 2), currency STRING,
  ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '10' SECOND
) WITH ('connector' = 'filesystem', 'path' = 'data/orders.csv', 'format' = 'csv', 'csv.null-literal' = '');

CREATE TABLE shipments (
  order_id INT, carrier STRING, ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '10' SECOND
) WITH ('connector' = 'filesystem', 'path' = 'data/shipments.csv', 'format' = 'csv', 'csv.null-literal' = '');

CREATE TABLE rates (
  currency STRING, rate DECIMAL(6, 3), ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '10' SECOND
) WITH ('connector' = 'filesystem', 'path' = 'data/rates.csv', 'format' = 'csv');

CREATE TABLE late (k STRING, v INT, ts TIMESTAMP(3), WATERMARK FOR ts AS ts - INTERVAL '2' SECOND)
WITH ('connector' = 'filesystem', 'path' = 'data/late.csv', 'format' = 'csv');

CREATE TABLE customers (
  name STRING, address ROW<city STRING, zip INT>, tags ARRAY<STRING>, scores MAP<STRING, INT>,
  cards ARRAY<ROW<kind STRING, credit INT>>
) WITH ('connector' = 'filesystem', 'path' = 'data/customers.json', 'format' = 'json');

CREATE TABLE accounts (name STRING, tier STRING, balance INT, ts TIMESTAMP(3))
WITH ('connector' = 'filesystem', 'path' = 'data/accounts.json', 'format' = 'debezium-json');

CREATE TABLE samples (
  id INT, b BOOLEAN, tiny TINYINT, small SMALLINT, i INT, j INT, big BIGINT, f FLOAT, x DOUBLE,
  d DECIMAL(10, 2), wide DECIMAL(38, 18), s STRING, t STRING, num STRING, stamp STRING, doc STRING,
  url STRING, bin BYTES, dt DATE, tm TIME, ts TIMESTAMP(3), ts6 TIMESTAMP(6), ltz TIMESTAMP_LTZ(3),
  ints ARRAY<INT>
) WITH ('connector' = 'filesystem', 'path' = 'data/samples.json', 'format' = 'json');

