# Optuna: four workers share one study.
install() { pip_install 'optuna==4.*' pymysql; }

work() {
    python - <<'PY'
import os, optuna
study = optuna.create_study(study_name="bowl", storage=os.environ["SQLALCHEMY_URL"])
study.optimize(lambda trial: (trial.suggest_float("x", -9, 9) - 2) ** 2, n_trials=40, n_jobs=4)
PY
}

verify() {
    optuna storage upgrade --storage "$SQLALCHEMY_URL"
    python - <<'PY'
import os, optuna
study = optuna.load_study(study_name="bowl", storage=os.environ["SQLALCHEMY_URL"])
assert len(study.trials) == 40 and study.best_value == min(trial.value for trial in study.trials)
optuna.delete_study(study_name="bowl", storage=os.environ["SQLALCHEMY_URL"])
PY
}
