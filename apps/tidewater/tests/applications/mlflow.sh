# MLflow: all migrations, runs with metrics, the model registry.
export MLFLOW_TRACKING_URI=$SQLALCHEMY_URL MLFLOW_DISABLE_TELEMETRY=true

install() { pip_install 'mlflow-skinny==3.*' 'sqlalchemy==2.0.*' alembic pymysql numpy; }

work() {
    python - <<'PY'
import mlflow
client = mlflow.MlflowClient()
experiment = client.create_experiment("fit")
client.create_registered_model("best")
for depth in range(5):
    run = client.create_run(experiment).info.run_id
    client.log_param(run, "depth", depth)
    for step in range(5):
        client.log_metric(run, "loss", depth / (step + 1), step=step)
    client.create_model_version("best", f"models/{depth}", run)
PY
}

verify() {
    python - <<'PY'
import mlflow
client = mlflow.MlflowClient()
experiment = client.get_experiment_by_name("fit").experiment_id
runs = client.search_runs([experiment], "metrics.loss > 0.5", order_by=["metrics.loss DESC"])
assert [run.data.params["depth"] for run in runs] == ["4", "3"]
client.rename_registered_model("best", "final")
assert len(client.search_model_versions("name = 'final'")) == 5
client.delete_registered_model("final")
PY
}
