SELECT o.id, s.order_id, s.carrier FROM orders o LEFT JOIN shipments s
  ON o.id = s.order_id AND (o.quantity > 2 OR s.carrier = 'air');
