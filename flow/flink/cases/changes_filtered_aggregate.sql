SELECT customer, SUM(quantity) FROM orders GROUP BY customer HAVING SUM(quantity) < 8;
