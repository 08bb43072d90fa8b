SELECT id, quantity IN (SELECT order_id FROM shipments WHERE carrier = 'air'),
  EXISTS (SELECT 1 FROM shipments WHERE order_id = id),
  (SELECT COUNT(*) FROM shipments s WHERE s.order_id = o.id),
  (SELECT MAX(balance) + 1 FROM accounts WHERE name = o.customer)
FROM orders o WHERE id < 10 OR customer IN (SELECT name FROM accounts WHERE tier = 'gold');
