CREATE TABLE shipped (id INT) WITH ('connector' = 'filesystem', 'path' = 'out/shipped', 'format' = 'csv');
INSERT INTO shipped SELECT id FROM orders WHERE id IN (SELECT order_id FROM shipments);
