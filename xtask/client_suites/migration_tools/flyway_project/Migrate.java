import org.flywaydb.core.Flyway;

/** Migrates to the version in the first argument. */
public class Migrate {
    public static void main(String[] arguments) {
        var env = System.getenv();
        var url = "jdbc:mysql://%s:%s/%s?sessionVariables=tidewater_transactional_ddl=%s"
            .formatted(env.get("DB_HOST"), env.get("DB_PORT"), env.get("DB_NAME"), env.get("DB_TRANSACTIONAL"));
        Flyway.configure()
            .dataSource(url, "root", "")
            .locations("filesystem:flyway_project/sql")
            .target(arguments[0])
            .load()
            .migrate();
    }
}
