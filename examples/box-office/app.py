"""A box office. Run `python3 app.py` to list its commands."""

import os
import sys

from fauna import fql
from fauna.client import Client
from fauna.errors import AbortError, ServiceError


def search(client: Client, words: str) -> None:
    query = fql("Show.search(${words}) { id, title, day, price }", words=words)
    for show in client.paginate(query).flatten():
        print(f"{show['id']}: {show['title']} on {show['day']} for ${show['price']}")


def sign_up(client: Client, name: str, email: str, password: str) -> None:
    client.query(fql("signUp(${n}, ${e}, ${p})", n=name, e=email, p=password))
    print(f"Welcome, {name}.")


def log_in(client: Client, email: str, password: str) -> None:
    print(client.query(fql("logIn(${e}, ${p})", e=email, p=password)).data)


def book(client: Client, show_id: str, seats: str) -> None:
    total = client.query(fql("book(${id}, ${seats})", id=show_id, seats=int(seats))).data
    print(f"Booked for ${total}.")


def bookings(client: Client) -> None:
    query = fql("Booking.byCustomer(Query.identity()) { seats, show { title } }")
    for booking in client.paginate(query).flatten():
        print(f"{booking['seats']} seats for {booking['show']['title']}")


def watch(client: Client) -> None:
    source = client.query(fql("Show.all().eventsOn(.seatsLeft)")).data
    print("Waiting for changes.", flush=True)
    with client.stream(source) as stream:
        for event in stream:
            show = event["data"]
            print(f"{show['title']} has {show['seatsLeft']} seats left.", flush=True)


COMMANDS = {each.__name__: each for each in (search, sign_up, log_in, book, bookings, watch)}


def main(command: str = "", *arguments: str) -> None:
    if command not in COMMANDS:
        sys.exit(f"Choose a command: {', '.join(COMMANDS)}")
    endpoint = os.environ.get("FAUNA_ENDPOINT", "http://127.0.0.1:8443")
    client = Client(endpoint=endpoint, secret=os.environ["APP_SECRET"])
    try:
        COMMANDS[command](client, *arguments)
    except AbortError as error:
        sys.exit(error.abort)
    except ServiceError as error:
        causes = [each.message for each in error.constraint_failures or []]
        sys.exit("\n".join([error.message, *causes]))
    except KeyboardInterrupt:
        pass
    finally:
        client.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
