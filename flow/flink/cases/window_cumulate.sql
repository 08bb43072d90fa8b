SELECT window_start, window_end, product, COUNT(*), SUM(price), MAX(quantity), COUNT(DISTINCT customer)
FROM TABLE(CUMULATE(TABLE orders, DESCRIPTOR(ts), INTERVAL '20' SECOND, INTERVAL '60' SECOND))
GROUP BY window_start, window_end, product;
