CREATE TABLE items (id text);
