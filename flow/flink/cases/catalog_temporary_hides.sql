CREATE VIEW $numbers AS SELECT id FROM orders WHERE id < 3;
CREATE VIEW unused AS SELECT id FROM orders ORDER BY id DESC;
CREATE VIEW doubled AS SELECT id * 2 AS id FROM $numbers;
CREATE TEMPORARY VIEW $numbers AS SELECT 100 AS id;
SELECT id + 1 FROM doubled;
DROP TEMPORARY VIEW $numbers;
SELECT id FROM doubled;
