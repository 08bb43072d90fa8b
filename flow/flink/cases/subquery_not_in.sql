SELECT 'without NULL', id FROM orders WHERE quantity NOT IN (SELECT order_id FROM shipments WHERE order_id < 4)
UNION ALL
SELECT 'with NULL', id FROM orders WHERE id NOT IN (SELECT order_id FROM shipments)
UNION ALL
SELECT 'none', id FROM orders WHERE id < 7 AND quantity NOT IN (SELECT order_id FROM shipments WHERE order_id < 0)
UNION ALL
SELECT 'pair', id FROM orders WHERE (customer, quantity) IN (SELECT customer, MAX(quantity) FROM orders GROUP BY customer);
