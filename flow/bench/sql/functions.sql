ADD JAR 'classes';
CREATE FUNCTION mask AS 'Mask';
CREATE TABLE payments (card STRING, shown INT) WITH ({source});
CREATE TABLE masked (card STRING) WITH ({append});
INSERT INTO masked SELECT mask(card, shown) FROM payments;
