WITH big AS (SELECT * FROM orders WHERE price > 30),
  counts (who, n) AS (SELECT customer, COUNT(*) FROM big GROUP BY customer)
SELECT c.* FROM counts c WHERE n > 1;
