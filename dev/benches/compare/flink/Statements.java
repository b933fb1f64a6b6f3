import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.flink.table.api.TableResult;
import org.apache.flink.types.Row;
import org.apache.flink.types.RowKind;
import org.apache.flink.util.CloseableIterator;

/**
 * Runs Flink SQL statements from stdin, one per line, in this process. The arguments are settings of the form NAME=VALUE. Prints a line after each
 * statement: the number of rows in the final result of a query, and otherwise 0.
 */
class Statements {
    public static void main(String[] settings) throws Exception {
        Configuration configuration = new Configuration();
        for (String setting : settings) {
            String[] parts = setting.split("=", 2);
            configuration.setString(parts[0], parts[1]);
        }
        TableEnvironment tables =
                TableEnvironment.create(EnvironmentSettings.newInstance().inStreamingMode().withConfiguration(configuration).build());
        BufferedReader statements = new BufferedReader(new InputStreamReader(System.in));
        for (String statement = statements.readLine(); statement != null; statement = statements.readLine()) {
            TableResult result = tables.executeSql(statement);
            if (statement.startsWith("SELECT") || statement.startsWith("WITH")) {
                System.out.println(countFinalRows(result));
            } else {
                result.await();
                System.out.println(0);
            }
        }
    }

    private static long countFinalRows(TableResult result) throws Exception {
        long count = 0;
        try (CloseableIterator<Row> changes = result.collect()) {
            while (changes.hasNext()) {
                RowKind kind = changes.next().getKind();
                count += kind == RowKind.INSERT || kind == RowKind.UPDATE_AFTER ? 1 : -1;
            }
        }
        return count;
    }
}
