CREATE TABLE items (id INT, name STRING, price DECIMAL(5, 2), seen TIMESTAMP(0))
WITH ('connector' = 'filesystem', 'path' = 'data/maxwell.json', 'format' = 'maxwell-json');
CREATE TABLE copies (id INT, name STRING, price DECIMAL(5, 2), seen TIMESTAMP(0))
WITH ('connector' = 'filesystem', 'path' = 'out/copies', 'format' = 'maxwell-json');
INSERT INTO copies SELECT * FROM items;
