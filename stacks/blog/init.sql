CREATE DATABASE IF NOT EXISTS blog;
CREATE TABLE IF NOT EXISTS blog.posts (number serial PRIMARY KEY, name text NOT NULL, body text NOT NULL);
