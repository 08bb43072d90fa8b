SELECT o.id, c.address.city, s.carrier FROM orders o, customers c, shipments s
WHERE o.customer = c.name AND o.id = s.order_id;
