CREATE TABLE sink WITH ('connector' = 'print', 'print-identifier' = 'sink') LIKE rates (EXCLUDING ALL);
INSERT INTO sink SELECT * FROM rates;
