CREATE TABLE birds (name TEXT);
INSERT INTO birds VALUES ('quail');
