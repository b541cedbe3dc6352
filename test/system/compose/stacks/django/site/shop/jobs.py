"""The worker writes a file for each item. It exits whenever Redis is away."""
import pathlib
import socket
import time


def redis(command):
    with socket.create_connection(("redis", 6379)) as connection:
        connection.sendall(f"{command}\r\n".encode())
        lines = connection.makefile()
        first = lines.readline().strip()
        if not first.startswith((":", "$")):
            raise OSError(f"Redis responded with {first!r}")
        return None if first[0] == ":" or first == "$-1" else lines.readline().strip()


if __name__ == "__main__":
    while True:
        if job := redis("LINDEX jobs 0"):
            pathlib.Path("/media", job).write_text(job)
            redis(f"LREM jobs 1 {job}")
        else:
            time.sleep(0.5)
