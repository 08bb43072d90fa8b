SELECT UPPER(product), MOD(id, 2), SUM(price) / COUNT(*) FROM orders
GROUP BY UPPER(product), MOD(id, 2) HAVING COUNT(*) < 5;
