CREATE VIEW events AS SELECT id, ts FROM orders UNION ALL SELECT order_id, ts FROM shipments;
SELECT window_start, window_end, COUNT(id)
FROM TABLE(TUMBLE(TABLE events, DESCRIPTOR(ts), INTERVAL '30' SECOND))
GROUP BY window_start, window_end;
