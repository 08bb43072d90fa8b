SELECT 'hop', COUNT(*), SUM(n), MAX(total) FROM (
  SELECT COUNT(*) AS n, SUM(CAST(price AS DOUBLE)) AS total
  FROM HOP(TABLE orders, DESCRIPTOR(ts), INTERVAL '1' SECOND, INTERVAL '1' HOUR) GROUP BY window_start, window_end)
UNION ALL
SELECT 'cumulate', COUNT(*), SUM(n), MAX(total) FROM (
  SELECT COUNT(DISTINCT customer) AS n, AVG(CAST(quantity AS DOUBLE)) AS total
  FROM CUMULATE(TABLE orders, DESCRIPTOR(ts), INTERVAL '10' SECOND, INTERVAL '1' DAY) GROUP BY window_start, window_end);
