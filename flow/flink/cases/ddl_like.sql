CREATE TABLE priced (total AS price * quantity) LIKE orders;
SELECT * FROM priced WHERE id < 7;
