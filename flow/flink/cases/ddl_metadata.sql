CREATE TABLE named (name STRING, origin STRING METADATA FROM 'file.name' VIRTUAL)
WITH ('connector' = 'filesystem', 'path' = 'data/customers.json', 'format' = 'json');
SELECT * FROM named;
