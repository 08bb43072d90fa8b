SELECT * FROM orders MATCH_RECOGNIZE (
  PARTITION BY currency ORDER BY ts, id DESC
  MEASURES A.id AS first_id, FIRST(B.price * 2) AS doubled, LAST(B.id, 1) AS before_last, id AS last_id,
    AVG(B.price) AS mean, SUM(B.price * B.quantity) AS total, FINAL COUNT(*) AS n, LISTAGG(product) AS products,
    MAX(B.product) AS top_product, C.ts AS ended, MATCH_ROWTIME() AS matched
  ONE ROW PER MATCH
  PATTERN (A (B* C))
  DEFINE B AS price < PREV(price), C AS C.price >= COALESCE(B.price, 0)
) AS m WHERE n > 1;
SELECT TUMBLE_END(matched, INTERVAL '1' MINUTE), COUNT(*) FROM (SELECT * FROM orders WHERE quantity > 0) MATCH_RECOGNIZE (
  ORDER BY ts MEASURES MATCH_ROWTIME(ts) AS matched AFTER MATCH SKIP TO B
  PATTERN (A B) WITHIN INTERVAL '30' SECOND DEFINE B AS B.customer <> A.customer
) GROUP BY TUMBLE(matched, INTERVAL '1' MINUTE);
SELECT m.first_name, tag FROM (SELECT *, PROCTIME() AS pt FROM customers) MATCH_RECOGNIZE (
  ORDER BY pt MEASURES A.name AS first_name, B.tags[1] AS tag AFTER MATCH SKIP PAST LAST ROW
  PATTERN (A B) DEFINE A AS TRUE
) m;
