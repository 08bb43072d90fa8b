SELECT id, (SELECT MAX(price) FROM orders) - price FROM orders WHERE id IN (SELECT order_id FROM shipments);
