SELECT window_start, window_end, COUNT(*)
FROM TABLE(TUMBLE(TABLE orders, DESCRIPTOR(ts), INTERVAL '30' SECOND, INTERVAL '7' SECOND))
GROUP BY window_start, window_end;
