CREATE TABLE a (id INT) WITH ('connector' = 'print', 'print-identifier' = 'a');
CREATE TABLE b (product STRING, n BIGINT) WITH ('connector' = 'print', 'print-identifier' = 'b');
EXECUTE STATEMENT SET BEGIN
  INSERT INTO a SELECT id FROM orders WHERE quantity = 3;
  INSERT INTO b SELECT product, COUNT(*) FROM orders GROUP BY product;
END;
