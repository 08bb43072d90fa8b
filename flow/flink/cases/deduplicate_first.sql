SELECT customer, product, id FROM (
  SELECT *, ROW_NUMBER() OVER (PARTITION BY customer, product ORDER BY ts) AS rn
  FROM orders
) WHERE rn = 1;
