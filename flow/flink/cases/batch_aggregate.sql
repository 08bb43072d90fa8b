SET 'execution.runtime-mode' = 'batch';
SELECT customer, COUNT(*), SUM(price) FROM orders GROUP BY customer
UNION ALL
SELECT 'none', COUNT(*), SUM(price) FROM orders WHERE id < 0;
