SELECT customer, COUNT(*), COUNT(quantity), SUM(quantity), AVG(quantity), SUM(price), AVG(price),
  MIN(product), MAX(ts)
FROM orders GROUP BY customer;
