SELECT name, tier, tags FROM customers JOIN accounts USING (name);
