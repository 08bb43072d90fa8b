CREATE TABLE arrivals (pt AS PROCTIME()) LIKE orders;
SELECT customer, id FROM (
  SELECT *, ROW_NUMBER() OVER (PARTITION BY customer ORDER BY pt DESC) AS rn
  FROM arrivals
) WHERE rn = 1;
