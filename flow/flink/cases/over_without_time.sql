SELECT name, SUM(balance) OVER (PARTITION BY tier ORDER BY balance) FROM accounts
UNION ALL
SELECT product, ROW_NUMBER() OVER (PARTITION BY product ORDER BY price) * id FROM orders;
