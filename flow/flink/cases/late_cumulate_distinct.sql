SELECT window_start, window_end, COUNT(DISTINCT k), SUM(v)
FROM CUMULATE(TABLE late, DESCRIPTOR(ts), INTERVAL '5' SECOND, INTERVAL '20' SECOND) GROUP BY window_start, window_end;
