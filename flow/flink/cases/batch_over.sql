SET 'execution.runtime-mode' = 'batch';
SELECT 'rank', id, ROW_NUMBER() OVER (PARTITION BY product ORDER BY price DESC),
  RANK() OVER (PARTITION BY product ORDER BY quantity), DENSE_RANK() OVER (ORDER BY quantity DESC) FROM orders
UNION ALL
SELECT 'frames', id, SUM(quantity) OVER (PARTITION BY customer), SUM(quantity) OVER (PARTITION BY product ORDER BY currency),
  MAX(quantity) OVER (ORDER BY id ROWS 2 PRECEDING) FROM orders
UNION ALL
SELECT 'lead', id, LAG(id) OVER (PARTITION BY product ORDER BY price), LEAD(id, 2, -1) OVER (PARTITION BY product ORDER BY price),
  MIN(id) OVER (PARTITION BY product ORDER BY price ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING) FROM orders;
