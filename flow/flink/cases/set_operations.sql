SELECT 'intersect', * FROM (SELECT quantity FROM orders INTERSECT SELECT order_id FROM shipments)
UNION ALL SELECT 'except', * FROM (SELECT order_id FROM shipments EXCEPT SELECT quantity FROM orders)
UNION ALL SELECT 'intersect all', * FROM (SELECT quantity FROM orders INTERSECT ALL SELECT order_id FROM shipments)
UNION ALL SELECT 'except all', * FROM (SELECT quantity FROM orders EXCEPT ALL SELECT order_id FROM shipments)
UNION ALL SELECT 'precedence', * FROM (SELECT balance FROM accounts UNION SELECT id FROM orders INTERSECT SELECT quantity FROM orders);
