SELECT o.id, s.order_id, s.carrier FROM orders o INNER JOIN shipments s
  ON o.id = s.order_id AND s.ts BETWEEN o.ts AND o.ts + INTERVAL '20' SECOND;
