-- share
SELECT buyer, round(sum(total) / sum(sum(total)) OVER (), 12) AS v FROM sale GROUP BY 1;
-- rank
SELECT buyer, rank() OVER (ORDER BY sum(total) DESC) AS v FROM sale GROUP BY 1;
-- above average
SELECT count(*) AS v FROM sale WHERE total > (SELECT avg(total) FROM sale);
-- h1
SELECT l_flag, sum(l_price * (1 - l_discount)) AS v, round(avg(l_quantity), 4) AS q, count(*) AS n FROM line WHERE l_shipped < '1998-09-01' GROUP BY 1;
-- h2
SELECT s_balance, s_key, p_key FROM part, supplier, supply, nation
WHERE p_key = ps_part AND s_key = ps_supplier AND p_size = 15 AND s_nation = n_key AND n_region = 1 AND ps_cost = (
  SELECT min(x.ps_cost) FROM supply x, supplier y, nation z WHERE p_key = x.ps_part AND y.s_key = x.ps_supplier AND y.s_nation = z.n_key AND z.n_region = 1)
ORDER BY 1 DESC, 2, 3 LIMIT 100;
-- h3
SELECT l_order, sum(l_price * (1 - l_discount)) AS v FROM customer, orders, line
WHERE c_segment = 1 AND c_key = o_customer AND l_order = o_key AND o_date < '1995-03-15' AND l_shipped > '1995-03-15' GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 10;
-- h4
SELECT o_priority, count(*) AS v FROM orders WHERE o_date < '1992-04-01' AND EXISTS (SELECT 1 FROM line WHERE l_order = o_key AND l_is_late) GROUP BY 1;
-- h5
SELECT n_name, sum(l_price * (1 - l_discount)) AS v FROM customer, orders, line, supplier, nation
WHERE c_key = o_customer AND l_order = o_key AND l_supplier = s_key AND c_nation = s_nation AND s_nation = n_key AND n_region = 2 AND o_date < '1993-01-01' GROUP BY 1;
-- h6
SELECT sum(l_price * l_discount) AS v FROM line WHERE l_shipped < '1993-01-01' AND l_discount BETWEEN 0.05 AND 0.07 AND l_quantity < 24;
-- h7
SELECT a.n_name AS seller, b.n_name AS buyer, sum(l_price * (1 - l_discount)) AS v FROM supplier, line, orders, customer, nation a, nation b
WHERE s_key = l_supplier AND o_key = l_order AND c_key = o_customer AND s_nation = a.n_key AND c_nation = b.n_key AND l_shipped < '1994-01-01'
  AND ((a.n_name = 'nation 1' AND b.n_name = 'nation 2') OR (a.n_name = 'nation 2' AND b.n_name = 'nation 1')) GROUP BY 1, 2;
-- h8
SELECT extract(year FROM o_date) AS y, round(sum(CASE WHEN s_nation = 2 THEN l_price ELSE 0 END) / sum(l_price), 6) AS v FROM part, supplier, line, orders, customer, nation
WHERE p_key = l_part AND s_key = l_supplier AND l_order = o_key AND o_customer = c_key AND c_nation = n_key AND n_region = 1 AND p_type = 'type 7' GROUP BY 1;
-- h9
SELECT n_name, extract(year FROM o_date) AS y, sum(l_price * (1 - l_discount) - ps_cost * l_quantity) AS v FROM part, supplier, line, supply, orders, nation
WHERE s_key = l_supplier AND ps_supplier = l_supplier AND ps_part = l_part AND p_key = l_part AND o_key = l_order AND s_nation = n_key AND p_type LIKE '%7' GROUP BY 1, 2;
-- h10
SELECT c_key, n_name, sum(l_price * (1 - l_discount)) AS v FROM customer, orders, line, nation
WHERE c_key = o_customer AND l_order = o_key AND o_date < '1992-04-01' AND l_flag = 1 AND c_nation = n_key GROUP BY 1, 2 ORDER BY 3 DESC, 1 LIMIT 20;
-- h11
SELECT ps_part, sum(ps_cost * ps_stock) AS v FROM supply, supplier WHERE ps_supplier = s_key AND s_nation = 3 GROUP BY 1
HAVING sum(ps_cost * ps_stock) > (SELECT sum(ps_cost * ps_stock) * 0.0001 FROM supply, supplier WHERE ps_supplier = s_key AND s_nation = 3);
-- h12
SELECT l_flag, sum(CASE WHEN o_priority < 2 THEN 1 ELSE 0 END) AS v FROM orders, line WHERE o_key = l_order AND l_is_late AND l_shipped < '1993-01-01' GROUP BY 1;
-- h13
SELECT n, count(*) AS v FROM (SELECT c_key, count(o_key) AS n FROM customer LEFT JOIN orders ON c_key = o_customer AND o_priority > 0 GROUP BY 1) x GROUP BY 1;
-- h14
SELECT round(100.00 * sum(CASE WHEN p_type LIKE 'type 1%' THEN l_price ELSE 0 END) / sum(l_price), 6) AS v FROM line, part WHERE l_part = p_key AND l_shipped < '1992-02-01';
-- h15
SELECT s_key, v FROM supplier, (SELECT l_supplier, sum(l_price) AS v FROM line GROUP BY 1) x
WHERE s_key = l_supplier AND v = (SELECT max(v) FROM (SELECT sum(l_price) AS v FROM line GROUP BY l_supplier) y);
-- h16
SELECT p_brand, p_size, count(DISTINCT ps_supplier) AS v FROM supply, part
WHERE p_key = ps_part AND p_size < 8 AND ps_supplier NOT IN (SELECT s_key FROM supplier WHERE s_balance < 500) GROUP BY 1, 2;
-- h17
SELECT round(sum(l_price) / 7.0, 4) AS v FROM line, part
WHERE p_key = l_part AND p_brand = 3 AND l_quantity < (SELECT 0.2 * avg(x.l_quantity) FROM line x WHERE x.l_part = p_key);
-- h18
SELECT c_key, o_key, sum(l_quantity) AS v FROM customer, orders, line
WHERE o_key IN (SELECT l_order FROM line GROUP BY 1 HAVING sum(l_quantity) > 170) AND c_key = o_customer AND o_key = l_order GROUP BY 1, 2 ORDER BY 3 DESC, 2 LIMIT 100;
-- h19
SELECT sum(l_price * (1 - l_discount)) AS v FROM line, part
WHERE (p_key = l_part AND p_brand = 1 AND l_quantity < 11 AND l_flag = 1) OR (p_key = l_part AND p_brand = 2 AND l_quantity > 20 AND l_flag = 1);
-- h20
SELECT s_key FROM supplier WHERE s_nation = 3 AND s_key IN (
  SELECT ps_supplier FROM supply WHERE ps_part IN (SELECT p_key FROM part WHERE p_type LIKE '%7')
  AND ps_stock > (SELECT 0.5 * sum(l_quantity) FROM line WHERE l_part = ps_part AND l_supplier = ps_supplier AND l_shipped < '1993-01-01'));
-- h21
SELECT s_key, count(*) AS v FROM supplier, line a, orders WHERE s_key = a.l_supplier AND o_key = a.l_order AND o_priority < 3 AND a.l_is_late AND s_nation = 3
  AND EXISTS (SELECT 1 FROM line b WHERE b.l_order = a.l_order AND b.l_supplier <> a.l_supplier)
  AND NOT EXISTS (SELECT 1 FROM line c WHERE c.l_order = a.l_order AND c.l_supplier <> a.l_supplier AND c.l_is_late) GROUP BY 1 ORDER BY 2 DESC, 1 LIMIT 100;
-- h22
SELECT c_nation, count(*) AS n, sum(c_balance) AS v FROM customer
WHERE c_nation < 7 AND c_balance > (SELECT avg(c_balance) FROM customer WHERE c_nation < 7) AND NOT EXISTS (SELECT 1 FROM orders WHERE o_customer = c_key) GROUP BY 1;
