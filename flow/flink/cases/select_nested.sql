SELECT name, address.city, c.address.zip, tags[2], scores['a'], cards[1].kind FROM customers c;
