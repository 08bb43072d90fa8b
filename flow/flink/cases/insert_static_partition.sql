CREATE TABLE sales (id INT, region STRING, n INT) PARTITIONED BY (region, n)
WITH ('connector' = 'filesystem', 'path' = 'out/sales', 'format' = 'csv');
INSERT INTO sales PARTITION (region = 'north') SELECT id, quantity FROM orders WHERE id < 5;
