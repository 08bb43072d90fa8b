CREATE TABLE sink (id INT, customer STRING) PARTITIONED BY (customer)
WITH ('connector' = 'filesystem', 'path' = 'out', 'format' = 'json');
INSERT INTO sink SELECT id, customer FROM orders WHERE id < 10;
