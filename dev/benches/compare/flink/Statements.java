import java.io.BufferedReader;
import java.io.InputStreamReader;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.TableEnvironment;

/** Runs Flink SQL statements from stdin, one per line, in this process. Prints a line after each. */
class Statements {
    public static void main(String[] parallelism) throws Exception {
        TableEnvironment tables = TableEnvironment.create(EnvironmentSettings.inStreamingMode());
        tables.getConfig().set("parallelism.default", parallelism[0]);
        BufferedReader statements = new BufferedReader(new InputStreamReader(System.in));
        for (String statement = statements.readLine(); statement != null; statement = statements.readLine()) {
            tables.executeSql(statement).await();
            System.out.println("done");
        }
    }
}
