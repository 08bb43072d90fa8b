SELECT product, TUMBLE_END(ts, INTERVAL '1' MINUTE), COUNT(*)
FROM (SELECT product, o.ts FROM orders o JOIN customers ON customer = name) GROUP BY product, TUMBLE(ts, INTERVAL '1' MINUTE);
