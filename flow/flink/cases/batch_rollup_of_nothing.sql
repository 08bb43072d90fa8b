SET 'execution.runtime-mode' = 'batch';
SELECT product, COUNT(*) FROM orders WHERE id < 0 GROUP BY ROLLUP (product)
UNION ALL SELECT 'all', COUNT(*) FROM orders;
