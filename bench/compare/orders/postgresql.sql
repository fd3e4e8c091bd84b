-- Every function locks rows in the order warehouse, district, stock or orders, customer, and the
-- rows of one table in the order of their keys. They need no retries at READ COMMITTED.
-- The free space in the pages lets an update leave the indexes unchanged.

create table item (id int primary key, name text, price int);
create table stock (id int primary key, quantity int, sold int) with (fillfactor = 80);
create table warehouse (id int primary key, tax int, received bigint) with (fillfactor = 10);
create table district (id int primary key, warehouse int, tax int, received bigint, next_order int)
    with (fillfactor = 10);
create table customer (
    id int primary key, district int, first_name text, surname text, discount int,
    balance bigint, paid bigint, payments int, deliveries int) with (fillfactor = 80);
create table payment (customer int, district int, amount int);
create table orders (
    district int, number int, customer int, line_count int, amount int,
    placed timestamptz default now(), carrier int, primary key (district, number));
create table order_line (
    district int, number int, stock int, quantity int, amount int, delivered timestamptz)
    with (fillfactor = 80);
create index on customer (district, surname, first_name);
create index on payment (customer);
create index on payment (district);
create index on orders (customer, number);
create index on orders (district, number) where carrier is null;
create index on order_line (district, number);

create view whole_orders as select o.*, (
    select coalesce(json_agg(l), '[]') from order_line l
    where (l.district, l.number) = (o.district, o.number)) as lines
from orders o;

create function middle_customer(d int, name text) returns int stable as $$
declare
    ids int[] := array(select id from customer where district = d and surname = name order by first_name);
begin
    return ids[cardinality(ids) / 2 + 1];
end $$ language plpgsql;

create function new_order(d int, c int, lines json) returns json as $$
declare
    home district;
    line record;
    total int := 0;
begin
    update district set next_order = next_order + 1 where id = d returning old.* into strict home;
    for line in
        select l.*, l.quantity * (select price from item where id = l.item) as amount
        from json_to_recordset(lines) l(item int, stock int, quantity int) order by l.stock
    loop
        if line.amount is null then raise 'The item does not exist.'; end if;
        update stock set sold = sold + line.quantity, quantity = quantity - line.quantity
            + case when quantity - line.quantity < 10 then 91 else 0 end where id = line.stock;
        insert into order_line values (d, home.next_order, line.stock, line.quantity, line.amount);
        total := total + line.amount;
    end loop;
    insert into orders values (d, home.next_order, c, json_array_length(lines), total);
    return json_build_object('number', home.next_order, 'total', total
        * (select 1 - discount / 100.0 from customer where id = c)
        * (select 1 + (tax + home.tax) / 100.0 from warehouse where id = home.warehouse));
end $$ language plpgsql;

create function pay(w int, d int, cents int, c int, c_district int, name text) returns json as $$
declare
    result json;
begin
    c := coalesce(c, middle_customer(c_district, name));
    insert into payment values (c, d, cents);
    update warehouse set received = received + cents where id = w;
    update district set received = received + cents where id = d;
    update customer set balance = balance - cents, paid = paid + cents, payments = payments + 1
        where id = c returning json_build_array(first_name, surname, balance) into strict result;
    return result;
end $$ language plpgsql;

create function order_status(c int, c_district int, name text) returns json stable as $$
begin
    c := coalesce(c, middle_customer(c_district, name));
    return json_build_object('balance', (select balance from customer where id = c), 'order', (
        select to_json(o) from (
            select number as id, placed, carrier, line_count as "lineCount", lines
            from whole_orders where customer = c order by number desc limit 1) o));
end $$ language plpgsql;

create function deliver(districts int[], carrier_id int) returns int as $$
declare
    d int;
    oldest orders;
    count int := 0;
begin
    foreach d in array districts loop
        select * into oldest from orders where district = d and carrier is null
            order by number limit 1 for update;
        continue when not found;
        update orders set carrier = carrier_id where district = d and number = oldest.number;
        update order_line set delivered = now() where district = d and number = oldest.number;
        update customer set balance = balance + oldest.amount, deliveries = deliveries + 1
            where id = oldest.customer;
        count := count + 1;
    end loop;
    return count;
end $$ language plpgsql;

create function stock_level(d int, threshold int) returns int stable as $$
begin
    return (select count(*) from stock where quantity < threshold and id = any(array(
        select l.stock from order_line l
        where l.district = d and l.number >= (select next_order - 20 from district where id = d))));
end $$ language plpgsql;
