SELECT window_start, window_end, product, COUNT(*), SUM(price), MAX(quantity), COUNT(DISTINCT customer)
FROM TABLE(SESSION(TABLE orders PARTITION BY product, DESCRIPTOR(ts), INTERVAL '15' SECOND))
GROUP BY window_start, window_end, product;
