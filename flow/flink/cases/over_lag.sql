SELECT id, LAG(price) OVER (PARTITION BY product ORDER BY ts),
  LAG(quantity, 2) OVER (PARTITION BY product ORDER BY ts)
FROM orders;
