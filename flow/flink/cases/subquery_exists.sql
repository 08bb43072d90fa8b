SELECT 'shipped', id FROM orders o WHERE EXISTS (SELECT 1 FROM shipments s WHERE s.order_id = o.id AND carrier = 'air')
UNION ALL
SELECT 'waiting', id FROM orders WHERE NOT EXISTS (SELECT * FROM shipments WHERE order_id = id) AND quantity > 2
UNION ALL
SELECT 'rich', id FROM orders o WHERE EXISTS (SELECT 1 FROM accounts a WHERE a.name = o.customer AND a.balance > o.price)
UNION ALL
SELECT name, balance FROM accounts a WHERE NOT EXISTS (SELECT 1 FROM accounts b WHERE b.tier = a.tier AND b.balance > a.balance);
