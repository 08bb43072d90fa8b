SELECT id, quantity FROM (
  SELECT *, ROW_NUMBER() OVER (ORDER BY quantity, id DESC) AS rn
  FROM orders
) WHERE rn <= 5;
