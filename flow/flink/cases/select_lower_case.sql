select o.`id` as `order`, /* a comment; */ upper(product) -- another
from `orders` o where quantity between 2 and 4;
