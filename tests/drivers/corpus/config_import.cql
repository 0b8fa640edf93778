-- An importer that people write quickly: what the database refuses, and what it takes.

CREATE TABLE options (application text, name text, value int, PRIMARY KEY (application, name));

CREATE TABLE options (application text PRIMARY KEY);
--! Table 'config_import.options' already exists
CREATE TABLE nothing (application text, name text);
--! No PRIMARY KEY specifed for table 'nothing' (exactly one required)
CREATE TABLE wrong (a string PRIMARY KEY);
--! Unknown type config_import.string
CREATE TABLE wrong (a int PRIMARY KEY, b int STATIC);
--! Static columns are only useful (and thus allowed) if the table has at least one clustering column
CREATE TABLE wrong (a int PRIMARY KEY, b varchar(20));
--! a syntax error
CREATE TABLE wrong (a int PRIMARY KEY, b int UNIQUE);
--! a syntax error
INSERT INTO options (application, name, value) VALUES ('a', 'x', 1), ('a', 'y', 2);
--! a syntax error
INSERT INTO options (application, name, value) VALUES ('a', 'x', 1);
INSERT INTO options (application, name, value) VALUES ('a', 'x', 2);
SELECT value FROM options WHERE application = 'a' AND name = 'x';
--> [2]
INSERT INTO options (application, name, value) VALUES ('a', 5, 1);
--! Invalid INTEGER constant (5) for "name" of type text
INSERT INTO options (application, name, value) VALUES ('a', 'y', 1 + 1);
UPDATE options SET value = 3 WHERE name = 'x';
--! Some partition key parts are missing: application
SELECT name, value FROM options WHERE application = 'a';
--> ["x",2]
--> ["y",2]
SELECT value FROM options WHERE application = 'a' AND name = 'x' AND colour = 'red';
--! Undefined column name colour in table config_import.options
SELEKT * FROM options;
--! a syntax error
