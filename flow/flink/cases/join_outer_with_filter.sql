CREATE TABLE pairs (id INT, other STRING) WITH ('connector' = 'filesystem', 'path' = 'out/pairs', 'format' = 'csv');
INSERT INTO pairs
SELECT id, carrier FROM orders LEFT JOIN shipments ON id = order_id WHERE carrier = 'air'
UNION ALL
SELECT id, name FROM customers RIGHT JOIN orders ON name = customer WHERE name IS NOT NULL AND id < 5;
SELECT id, carrier
FROM (SELECT *, ROW_NUMBER() OVER (PARTITION BY product ORDER BY price) AS n FROM orders) LEFT JOIN shipments ON id = order_id
WHERE n <= 3 AND COALESCE(carrier, 'air') = 'air';
