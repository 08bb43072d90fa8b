ALTER TABLE rates RENAME TO prices;
ALTER TABLE prices SET ('csv.null-literal' = 'EUR');
ALTER TABLE prices ADD doubled AS rate * 2;
ALTER TABLE prices DROP WATERMARK;
ALTER TABLE prices ADD (file STRING METADATA FROM 'file.name' VIRTUAL, WATERMARK FOR ts AS ts);
SELECT * FROM prices;
