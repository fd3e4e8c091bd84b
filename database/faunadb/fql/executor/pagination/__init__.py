"""Pages and their cursors. `runtime/page_time.py` has the time of a later page's values.

pages           where a page ends
later_pages     the page that a cursor points to
cursors         the encoding of cursors and of the tokens of event sources
cursor_authors  the privileges of the code in a cursor
cursor_copies   the collections from which its records may have been copied
cursor_fields   the fields that it uses, and the migrations that end it
cursor_order    the code that orders it
"""
