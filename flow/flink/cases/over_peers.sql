SELECT order_id, COUNT(*) OVER (ORDER BY ts) FROM shipments;
