SELECT window_start, window_end, product, COUNT(*), SUM(price), MAX(quantity), COUNT(DISTINCT customer)
FROM TABLE(TUMBLE(TABLE orders, DESCRIPTOR(ts), INTERVAL '30' SECOND))
GROUP BY window_start, window_end, product;
