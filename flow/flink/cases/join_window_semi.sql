CREATE TABLE unshipped (kind STRING, id INT) WITH ('connector' = 'filesystem', 'path' = 'out/ids', 'format' = 'csv');
CREATE VIEW o AS SELECT * FROM TUMBLE(TABLE orders, DESCRIPTOR(ts), INTERVAL '1' MINUTE);
CREATE VIEW s AS SELECT * FROM TUMBLE(TABLE shipments, DESCRIPTOR(ts), INTERVAL '1' MINUTE);
INSERT INTO unshipped
SELECT 'semi', id FROM o
WHERE id IN (SELECT order_id FROM s WHERE o.window_start = s.window_start AND o.window_end = s.window_end)
UNION ALL
SELECT 'anti', id FROM o
WHERE NOT EXISTS (SELECT * FROM s WHERE order_id = id AND o.window_start = s.window_start AND o.window_end = s.window_end);
