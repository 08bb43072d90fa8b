SELECT id,
  i > '5',
  i IN ('42', '1'),
  t IN (1, 2),
  i BETWEEN '1' AND '50',
  MD5(bin),
  (i, j) IN ((42, 2), (1, 1)),
  (i, j) = (42, 2),
  i >= '42.5',
  d > '2.7',
  i NOT IN ('42', '1'),
  t IN ('an', 'a', 'long'),
  SHA256(bin)
FROM samples WHERE id IN (1, 2, 5, 6);
