USE CATALOG default_catalog;
CREATE DATABASE IF NOT EXISTS shop COMMENT 'a database' WITH ('owner' = 'sales');
CREATE VIEW shop.orders AS SELECT id * 100 AS id FROM orders WHERE id < 3;
CREATE CATALOG memory WITH ('type' = 'generic_in_memory');
USE CATALOG memory;
CREATE VIEW orders AS SELECT -id AS id FROM default_catalog.default_database.orders WHERE id < 3;
USE default_catalog.shop;
CREATE TABLE result_ids (id INT) WITH ('connector' = 'print');
INSERT INTO shop.result_ids SELECT shop.orders.id FROM shop.orders
UNION ALL SELECT id FROM memory.`default`.orders
UNION ALL SELECT orders.id FROM default_database.orders WHERE id = 7;
