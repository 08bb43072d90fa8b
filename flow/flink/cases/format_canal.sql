CREATE TABLE items (id INT, name STRING, price DECIMAL(5, 2), seen TIMESTAMP(0))
WITH ('connector' = 'filesystem', 'path' = 'data/canal.json', 'format' = 'canal-json',
  'canal-json.database.include' = 'sh.*', 'canal-json.table.include' = 'items');
CREATE TABLE copies (id INT, name STRING, price DECIMAL(5, 2), seen TIMESTAMP(0))
WITH ('connector' = 'filesystem', 'path' = 'out/copies', 'format' = 'canal-json');
INSERT INTO copies SELECT * FROM items;
