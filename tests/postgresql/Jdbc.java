import java.io.StringReader;
import java.io.StringWriter;
import java.math.BigDecimal;
import java.sql.*;
import java.time.*;
import java.util.Arrays;
import java.util.Properties;
import java.util.UUID;
import org.postgresql.PGConnection;

/** Prints the results of everyday JDBC calls. test_jdbc.py compares the output for both servers. */
public class Jdbc {
    interface Step {
        void run(Connection connection) throws Exception;
    }

    public static void main(String[] arguments) throws Exception {
        var properties = new Properties();
        properties.setProperty("user", System.getenv("PGUSER"));
        Step[] steps = {Jdbc::types, Jdbc::writes, Jdbc::fetchSize, Jdbc::errors, Jdbc::changedColumns, Jdbc::metadata};
        if (arguments.length > 1) {
            steps = new Step[] {Jdbc::localTimes};
        }
        for (var step : steps) {
            try (var connection = DriverManager.getConnection(arguments[0], properties)) {
                step.run(connection);
            }
        }
    }

    static void types(Connection connection) throws Exception {
        connection.createStatement().execute("""
            CREATE TABLE jdbc_types (id int PRIMARY KEY, a bool, b smallint, c bigint, d real, e float8, f numeric(20, 4),
                g varchar(9) NOT NULL, h bytea, i date, j time, k timestamp, l timestamptz, m uuid, n bigint[], o text[], p jsonb)""");
        var at = OffsetDateTime.parse("2024-02-29T23:30:01.123456-05:00");
        Object[] values = {
            1, true, (short) -2, Long.MAX_VALUE, 1.1f, 0.1, new BigDecimal("-12345678901234.5"), "größe", new byte[] {0, -1},
            Date.valueOf("2024-02-29"), at.toLocalTime(), Timestamp.valueOf(at.toLocalDateTime()), at, new UUID(1, 2),
            new long[] {1, -1}, new String[] {"a b", null}, "{\"a\": [1]}",
        };
        var insert = connection.prepareStatement("INSERT INTO jdbc_types VALUES (" + "?, ".repeat(16) + "?::jsonb)");
        for (int index = 0; index < values.length; index++) {
            insert.setObject(index + 1, values[index]);
        }
        print(insert.executeUpdate());
        var select = connection.prepareStatement("SELECT * FROM jdbc_types WHERE l = ?");
        print(select.getParameterMetaData().getParameterTypeName(1));
        var columns = select.getMetaData();
        for (int index = 1; index <= columns.getColumnCount(); index++) {
            print(columns.getColumnLabel(index), columns.getColumnTypeName(index), columns.getPrecision(index));
        }
        // The driver switches to binary results after five runs.
        for (int run = 0; run < 7; run++) {
            select.setTimestamp(1, Timestamp.from(at.toInstant()));
            printRows(select.executeQuery());
        }
    }

    /** The server must be in the zone of this program. The clocks of New York change in the second and third night. */
    static void localTimes(Connection connection) throws Exception {
        var statement = connection.createStatement();
        statement.execute("CREATE TABLE jdbc_local (id int PRIMARY KEY, at timestamptz, wall timestamp)");
        var insert = connection.prepareStatement("INSERT INTO jdbc_local VALUES (?, ?, ?)");
        var count = connection.prepareStatement("SELECT count(*), min(id) FROM jdbc_local WHERE at >= ? AND at < ?");
        int id = 0;
        for (var text : new String[] {"2024-07-01", "2024-03-10", "2024-11-03"}) {
            var day = LocalDate.parse(text);
            for (int hour = -3; hour < 27; hour++) {
                var local = day.atStartOfDay().plusHours(hour);
                insert.setInt(1, id++);
                insert.setObject(2, local);
                insert.setObject(3, local.atOffset(ZoneOffset.UTC));
                insert.addBatch();
            }
            insert.executeBatch();
            count.setObject(1, day);
            count.setObject(2, day.plusDays(1));
            printRows(count.executeQuery());
        }
        var copy = connection.unwrap(PGConnection.class).getCopyAPI();
        copy.copyIn("COPY jdbc_local FROM STDIN CSV", new StringReader("99,7/1/2024 9:00,7/1/2024 9:00\n"));
        printRows(statement.executeQuery("SELECT *, at::text FROM jdbc_local ORDER BY id"));
        printRows(statement.executeQuery("SELECT at::date, count(*) FROM jdbc_local GROUP BY 1 ORDER BY 1"));
    }

    static void writes(Connection connection) throws Exception {
        var statement = connection.createStatement();
        statement.execute("CREATE TABLE jdbc_items (id int PRIMARY KEY, name text DEFAULT 'none')");
        var insert = connection.prepareStatement("INSERT INTO jdbc_items VALUES (?, ?) ON CONFLICT DO NOTHING");
        for (int id = 0; id < 600; id++) {
            insert.setInt(1, id % 500);
            insert.setString(2, id % 7 == 0 ? null : "item " + id);
            insert.addBatch();
        }
        print(insert.executeBatch());
        print(statement.executeUpdate("DELETE FROM jdbc_items WHERE id >= 10"));
        print(statement.executeUpdate("INSERT INTO jdbc_items (id) VALUES (10)", Statement.RETURN_GENERATED_KEYS));
        printRows(statement.getGeneratedKeys());
        var copy = connection.unwrap(PGConnection.class).getCopyAPI();
        print(copy.copyIn("COPY jdbc_items FROM STDIN CSV", new StringReader("11,\"a,b\"\n12,\n")));
        var copied = new StringWriter();
        print(copy.copyOut("COPY (SELECT * FROM jdbc_items ORDER BY id) TO STDOUT", copied), copied);
    }

    static void fetchSize(Connection connection) throws Exception {
        connection.setReadOnly(true);
        connection.setAutoCommit(false);
        var statement = connection.createStatement();
        statement.setFetchSize(3);
        // The driver looks jsonb up in the catalog while the portal is suspended.
        printRows(statement.executeQuery("SELECT id, '[1]'::jsonb FROM jdbc_items ORDER BY id"));
        statement.setMaxRows(4);
        printRows(statement.executeQuery("SELECT id FROM jdbc_items ORDER BY id"));
        printError(connection, "DELETE FROM jdbc_items");
        printError(connection, "SELECT 1");
        print(connection.isValid(0));
        connection.rollback();
    }

    static void errors(Connection connection) throws Exception {
        printError(connection, "SELECT * FROM jdbc_missing");
        printError(connection, "SELECT missing FROM jdbc_items");
        printError(connection, "SELECT 1 / id FROM jdbc_items");
        printError(connection, "INSERT INTO jdbc_items VALUES (1, 'again')");
    }

    /** The driver prepares a statement again when the server reports that its columns have changed. */
    static void changedColumns(Connection connection) throws Exception {
        var select = connection.prepareStatement("SELECT * FROM jdbc_items WHERE id = 1");
        for (int run = 0; run < 7; run++) {
            select.execute();
        }
        connection.createStatement().execute("ALTER TABLE jdbc_items ADD COLUMN price int");
        printRows(select.executeQuery());
    }

    static void metadata(Connection connection) throws Exception {
        print(connection.getCatalog(), connection.getSchema(), connection.getTransactionIsolation());
        var metadata = connection.getMetaData();
        printRows(metadata.getSchemas());
        printRows(metadata.getTables(null, "public", "jdbc%", new String[] {"TABLE"}));
        printRows(metadata.getColumns(null, "public", "jdbc_types", "%"));
        printRows(metadata.getPrimaryKeys(null, "public", "jdbc_items"));
        printRows(metadata.getImportedKeys(null, "public", "jdbc_items"));
    }

    static void printError(Connection connection, String sql) {
        try {
            print(sql, connection.createStatement().execute(sql));
        } catch (SQLException error) {
            print(sql, error.getSQLState());
        }
    }

    static void printRows(ResultSet rows) throws SQLException {
        var row = new Object[rows.getMetaData().getColumnCount()];
        while (rows.next()) {
            for (int index = 0; index < row.length; index++) {
                var value = rows.getObject(index + 1);
                row[index] = value instanceof Array array ? array.getArray() : value;
            }
            print(row);
        }
    }

    static void print(Object... values) {
        System.out.println(Arrays.deepToString(values));
    }
}
