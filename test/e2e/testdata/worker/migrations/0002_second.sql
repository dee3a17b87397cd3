ALTER TABLE people ADD town DEFAULT 'Ely';
DELETE FROM people WHERE name = 'gone';
