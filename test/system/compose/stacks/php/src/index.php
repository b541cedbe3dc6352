<?php
ini_set('display_errors', '0');
$db = new mysqli('db', 'shop', getenv('DB_PASSWORD'), 'shop');
$db->query('CREATE TABLE IF NOT EXISTS items (id VARCHAR(64))');
if ($_SERVER['REQUEST_METHOD'] === 'POST') {
  $id = basename($_SERVER['REQUEST_URI']);
  $db->execute_query('INSERT INTO items VALUES (?)', [$id]);
  if (file_put_contents("/var/www/uploads/$id", $id)) echo $id;
} else {
  echo getenv('RELEASE'), json_encode($db->query('SELECT id FROM items')->fetch_all());
}
