SELECT product, id, price, rn FROM (
  SELECT *, ROW_NUMBER() OVER (PARTITION BY product ORDER BY price DESC) AS rn
  FROM orders
) WHERE rn <= 3;
