CREATE VIEW fine AS SELECT window_time AS ts, SUM(price) AS total
FROM TABLE(TUMBLE(TABLE orders, DESCRIPTOR(ts), INTERVAL '10' SECOND))
GROUP BY window_start, window_end, window_time;
SELECT window_start, window_end, MAX(total)
FROM TABLE(TUMBLE(TABLE fine, DESCRIPTOR(ts), INTERVAL '60' SECOND))
GROUP BY window_start, window_end;
