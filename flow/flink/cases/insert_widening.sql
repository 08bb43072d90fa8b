CREATE TABLE a (i BIGINT, j DOUBLE, d DECIMAL(6, 1), x DECIMAL(12, 2), ts TIMESTAMP(0), r ROW<n BIGINT, s STRING>)
WITH ('connector' = 'print', 'print-identifier' = 'a');
INSERT INTO a SELECT i, j, d, x, ts, ROW(j, t) FROM samples;
