SELECT 'tumble', k, window_end, SUM(v) FROM TUMBLE(TABLE late, DESCRIPTOR(ts), INTERVAL '10' SECOND)
GROUP BY k, window_start, window_end
UNION ALL
SELECT 'hop', k, window_end, SUM(v) FROM HOP(TABLE late, DESCRIPTOR(ts), INTERVAL '10' SECOND, INTERVAL '20' SECOND)
GROUP BY k, window_start, window_end
UNION ALL
SELECT 'cumulate', k, window_end, SUM(v) FROM CUMULATE(TABLE late, DESCRIPTOR(ts), INTERVAL '10' SECOND, INTERVAL '30' SECOND)
GROUP BY k, window_start, window_end
UNION ALL
SELECT 'session', k, window_end, SUM(v) FROM SESSION(TABLE late PARTITION BY k, DESCRIPTOR(ts), INTERVAL '4' SECOND)
GROUP BY k, window_start, window_end
UNION ALL
SELECT 'group hop', k, HOP_END(ts, INTERVAL '10' SECOND, INTERVAL '20' SECOND), SUM(v) FROM late
GROUP BY k, HOP(ts, INTERVAL '10' SECOND, INTERVAL '20' SECOND);
