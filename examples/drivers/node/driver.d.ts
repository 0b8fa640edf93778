// Lets the examples be type-checked where the driver is not installed.
declare module 'cassandra-driver';
