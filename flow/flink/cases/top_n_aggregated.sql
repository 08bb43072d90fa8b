SELECT * FROM (
  SELECT *, ROW_NUMBER() OVER (ORDER BY total DESC) AS rn
  FROM (SELECT customer, SUM(price) AS total FROM orders GROUP BY customer)
) WHERE rn <= 2;
