SELECT SUM(tiny), SUM(i), AVG(i), AVG(big), SUM(f), AVG(f), AVG(x), SUM(wide), AVG(wide), MIN(dt), MAX(b)
FROM samples;
