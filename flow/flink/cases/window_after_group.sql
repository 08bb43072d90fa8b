SELECT product, TUMBLE_END(ts, INTERVAL '1' MINUTE), COUNT(*)
FROM (SELECT product, ts FROM orders GROUP BY product, ts) GROUP BY product, TUMBLE(ts, INTERVAL '1' MINUTE);
