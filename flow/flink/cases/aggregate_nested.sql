SELECT n, COUNT(*), MIN(total), MAX(total)
FROM (SELECT COUNT(*) AS n, SUM(price) AS total FROM orders GROUP BY customer, product)
GROUP BY n;
