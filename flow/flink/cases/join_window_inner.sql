SELECT o.id, s.order_id, COALESCE(o.window_end, s.window_end)
FROM (SELECT * FROM TABLE(TUMBLE(TABLE orders, DESCRIPTOR(ts), INTERVAL '30' SECOND))) o
INNER JOIN (SELECT * FROM TABLE(TUMBLE(TABLE shipments, DESCRIPTOR(ts), INTERVAL '30' SECOND))) s
  ON o.id = s.order_id AND o.window_start = s.window_start AND o.window_end = s.window_end;
