"""Four applications, each with a schema, generated documents and five screens.

The queries were written from the manual, without regard to how the engine executes them. Do not
change a query or an index to make it faster, because the benchmark would lose its independence.
"""

from bench.screens.applications import chat, courses, sales, shop

APPLICATIONS = (sales.APPLICATION, chat.APPLICATION, courses.APPLICATION, shop.APPLICATION)
SCREENS = {
    f"{application.name}.{screen.name}": (application, screen)
    for application in APPLICATIONS
    for screen in application.screens
}
